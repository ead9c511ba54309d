package sim

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// link is the sampled connectivity from one host to another.
type link struct {
	// met is set once the two agents could communicate, and near is the last time that they could.
	met  bool
	near time.Duration
	// sees is set while the first host can see over the network that the second is alive, and alive is when
	// that began.
	sees  bool
	alive time.Duration
}

// link returns the connectivity between two hosts at the last sample. The caller holds the lock.
func (k *checker) link(from, to haven.HostID) link {
	a, b := k.c.Host(from), k.c.Host(to)
	if a == nil || b == nil || k.links == nil {
		return link{}
	}
	return k.links[a.n][b.n]
}

// sampling samples the world periodically until the simulation ends.
func (c *Cluster) sampling() {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	waits := waitCheck{c: c}
	for {
		select {
		case <-tick.C:
			if !c.s.Unwatched {
				c.check.sample()
				c.memory.sample()
				waits.sample()
			}
			c.trace.ticks.Add(1)
		case <-c.quit:
			return
		}
	}
}

// hostSample is one host at one moment.
type hostSample struct {
	power, agent, helper, frozen bool
	libHung                      bool
	talks                        []bool       // whether it reaches each host
	vms                          []haven.VMID // that have a process
	term                         haven.Term
	leads, backed                bool // backed means that it is master and reaches most voters
	ledger                       *ledger.Store
}

func (h *Host) sample() hostSample {
	s := hostSample{power: h.Boot() != "", agent: h.Up(), helper: h.helperUp(), frozen: h.frozen(), talks: make([]bool, len(h.c.hosts))}
	h.mu.Lock()
	s.libHung = h.libHung
	h.mu.Unlock()
	for i, other := range h.c.hosts {
		s.talks[i] = h.c.net.Talks(h.Addr, other.Addr)
	}
	s.vms = h.Machine.Present()
	s.ledger = h.ledgerCopy()
	if term, leads := h.leads(); leads && !s.frozen {
		s.term, s.leads, s.backed = term, true, h.reachesMostVoters(s.talks)
	}
	return s
}

// sample records the connectivity, leadership and storage access of every host.
func (k *checker) sample() {
	all := make([]hostSample, len(k.c.hosts))
	for i, h := range k.c.hosts {
		all[i] = h.sample()
	}
	lossy := k.c.lossy()
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.c.Now()
	k.uptime.sample(k.c.hosts, all, lossy, now)
	anyStore, newcomer := false, k.newcomer()
	for i, h := range k.c.hosts {
		s := &all[i]
		talking := k.sampleLinks(i, all, lossy, now)
		if s.leads {
			k.led[h.ID] = masterSample{now, s.term.Term, s.ledger}
		}
		if s.backed {
			k.backed[h.ID] = now
		}
		reached, counted := talking, len(k.boots)
		if newcomer != nil {
			if counted--; s.talks[newcomer.n] {
				reached--
			}
		}
		if s.agent && (2*reached > counted || 2*reached == counted && s.backed) {
			k.quorate[h.ID] = now
		}
		lands := false
		for _, store := range k.c.heartbeatStores() {
			lands = lands || store.works(h.ID)
			anyStore = anyStore || store.fault(h.ID) == StoreTears // It takes every write, and returns half of the reads whole.
		}
		anyStore = anyStore || lands
		since(k.writingSince, h.ID, lands && s.power && !s.frozen && (s.agent || s.helper), now)
		since(k.failingSince, h.ID, !s.power || s.frozen || talking <= len(k.boots)/2, now)
	}
	k.samplePOST(all, now)
	switch {
	case anyStore, k.c.s.NoHeartbeats: // Without heartbeat stores there can be no store outage.
		k.storesDownSince = -1
	case k.storesDownSince < 0:
		k.storesDownSince = now
	}
}

// newcomer returns the host that has power and is not registered, if there is exactly one.
// It counts in no majority: see docs/dev/decisions/0038-host-list-changes.md.
func (k *checker) newcomer() (found *Host) {
	for _, h := range k.c.hosts {
		if k.boots[h.ID] == "" || k.joined[h.ID] != "" {
			continue
		}
		if found != nil {
			return nil
		}
		found = h
	}
	return found
}

// sampleLinks updates the links from one host, and returns the number of hosts that it reaches.
func (k *checker) sampleLinks(from int, all []hostSample, lossy bool, now time.Duration) (talking int) {
	for len(k.links) < len(all) {
		k.links = append(k.links, make([]link, len(all)))
	}
	a := &all[from]
	for to, talks := range a.talks {
		b, l := &all[to], &k.links[from][to]
		if talks {
			talking++
		}
		if talks && a.agent && b.agent {
			l.met, l.near = true, now
		}
		if !l.sees {
			l.alive = now
		}
		l.sees = talks && a.agent && b.power && !b.frozen && !lossy && from != to
	}
	return talking
}

// reachesMostVoters reports whether h reaches a majority of the voters. The voting store breaks a tie.
func (h *Host) reachesMostVoters(talks []bool) bool {
	a := h.Agent()
	if a == nil {
		return false
	}
	voters, reached := a.Voters(), 0
	for _, id := range voters {
		if v := h.c.Host(id); v != nil && talks[v.n] {
			reached++
		}
	}
	return 2*reached > len(voters) || 2*reached == len(voters) && h.reachesVotingStore()
}

// lossy reports whether any fault makes links lose packets now.
func (c *Cluster) lossy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.cuts {
		if f.loss > 0 {
			return true
		}
	}
	return c.s.Link.Loss > 0.05
}

// since keeps in m[key] the time at which a condition became true, and deletes the key while it is false.
func since[K comparable](m map[K]time.Duration, key K, is bool, now time.Duration) {
	_, was := m[key]
	switch {
	case !is:
		delete(m, key)
	case !was:
		m[key] = now
	}
}
