package gueststatus

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// nic follows one network interface of a guest.
type nic struct {
	mac     string
	network haven.GuestNetwork

	detachment streak
	// problem and fix are those of the latest sample in which it was detached.
	problem string
	fix     string

	// unwatched counts the latest samples in which its frames were not observed.
	unwatched int
	// sinceFirstFrame is the watched time since the first frame of the guest's present boot.
	sinceFirstFrame time.Duration
	flows           [2]flow // in the order of families
}

func families() [2]Family { return [...]Family{IPv4, IPv6} }

// paths iterates over the interface's flows.
func (n *nic) paths(yield func(Path, *flow) bool) {
	for i, family := range families() {
		if !yield(Path{Network: n.network, Family: family}, &n.flows[i]) {
			return
		}
	}
}

func (n *nic) is(seen Interface) bool { return seen.MAC == n.mac && seen.Network == n.network }

// in returns what a sample has for this interface, or the zero value.
func (n *nic) in(s Sample) Interface {
	i := slices.IndexFunc(s.Interfaces, n.is)
	if i < 0 || !s.InterfacesKnown {
		return Interface{}
	}
	return s.Interfaces[i]
}

func (n *nic) isDetached() bool { return n.detachment.faults >= detachedSamples }

func (n *nic) mayBeDetached() bool { return n.detachment.pending }

// isWatched reports whether what is known about its frames is recent.
func (n *nic) isWatched() bool { return n.unwatched < staleSamples }

// isUnobservable reports whether there is no point in waiting for its frames.
func (n *nic) isUnobservable() bool { return n.unwatched >= blindSamples }

// hadTimeToBoot reports whether the guest's first frame is so long ago that its traffic should be back.
func (n *nic) hadTimeToBoot() bool { return n.sinceFirstFrame >= BootTime }

func (n *nic) detachedStatus() Status {
	status := fails(Detached, n.problem)
	status.Fix = n.fix
	status.Path = Path{Network: n.network}
	return status
}

// observe records the state of the interface in a sample. A fault counts only if counts is set.
func (n *nic) observe(seen Interface, counts bool) {
	n.detachment.add(seen.Attached, counts)
	if seen.Attached == haven.No {
		n.problem = seen.Problem
		n.fix = seen.Fix
	}
	n.unwatched++
	if seen.Watched {
		n.unwatched = 0
	}
}

// adopt takes over what the ledger's baseline has for this interface, unless the host has seen otherwise. If armed is
// set, the guest is assumed to have had that traffic until the watch began.
func (n *nic) adopt(known Baseline, verifying, armed bool) {
	for path, f := range n.paths {
		if slices.Contains(known.OneWay, path) {
			f.attempts.oneWay = true
		}
		isThis := func(k Flow) bool { return k.MAC == n.mac && k.Path == path }
		if i := slices.IndexFunc(known.Silent, isThis); i >= 0 && !f.heard() && f.silence == 0 {
			f.adoptSilent(known.Silent[i])
		}
		i := slices.IndexFunc(known.Flows, isThis)
		if i < 0 || f.inUse {
			continue
		}
		if verifying || f.silence < patience(known.Flows[i].Gap) {
			f.adopt(known.Flows[i])
			f.attempts.armed = f.attempts.armed || (armed && !f.heard())
		}
	}
}

// arm lets the guest's attempts raise an alarm for each flow of the baseline that has returned after a move.
func (n *nic) arm() {
	for _, f := range n.paths {
		if f.inUse && f.heard() {
			f.attempts.armed = true
		}
	}
}

// reboot records a reset of the guest, which explains a silence that begins with it.
func (n *nic) reboot() {
	n.sinceFirstFrame = 0
	for _, f := range n.paths {
		f.forgetRuns()
		if !f.attempts.alarmed {
			f.attempts.restart(false)
		}
	}
}

// excuseSilence keeps the present pause of its flows, which has a known cause, from counting as a usual one.
func (n *nic) excuseSilence() {
	for _, f := range n.paths {
		if f.silence > 0 {
			f.forgetRuns()
		}
	}
}

// addTraffic records the frames of one sample. elapsed is 0 if their absence proves nothing.
func (n *nic) addTraffic(now time.Time, elapsed time.Duration, traffic Traffic, q quietSample) {
	for path, f := range n.paths {
		f.pass(elapsed)
		sender, received := peerOf(traffic.ReceivedFrom, path.Family)
		switch {
		case received:
			f.receive(now, sender)
		case elapsed > 0:
			_, sent := peerOf(traffic.SentTo, path.Family)
			q.tried = sent || (traffic.SentARP && path.Family == IPv4)
			f.miss(q)
		}
	}
}

func peerOf(peers []Peer, family Family) (mac string, found bool) {
	for _, p := range peers {
		if p.Family == family {
			return p.MAC, true
		}
	}
	return "", false
}
