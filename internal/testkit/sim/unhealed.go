package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Latent is the event of a fault that takes effect although nothing could have revealed it before,
// such as a BMC that accepts a power-off and ignores it.
const Latent What = "latent-fault"

func (c *Cluster) latent(what string) { c.trace.add(Event{At: c.Now(), What: Latent, Text: what}) }

// Unreliable reports whether a fault that LeaveFaults has left makes a connection come and go, or breaks it
// between two hosts only.
func (c *Cluster) Unreliable() bool {
	return c.pathsUnreliable() || slices.ContainsFunc(c.Since(c.repairedAt, Fault), func(e Event) bool {
		return slices.Contains([]string{"kind: link flaps", "kind: loss", "kind: one way"}, e.Text) ||
			len(c.hosts) == 2 && slices.Contains([]string{"kind: isolate", "kind: partition", "kind: deaf", "kind: switch"}, e.Text) ||
			strings.HasSuffix(e.Text, string(StoreTears)) || strings.HasSuffix(e.Text, string(StoreSlow)) || strings.HasSuffix(e.Text, string(StoreLags))
	})
}

// Since returns the events of a kind from a time on.
func (c *Cluster) Since(at time.Duration, what What) (all []Event) {
	c.trace.mu.Lock()
	defer c.trace.mu.Unlock()
	for _, e := range c.trace.events {
		if e.What == what && e.At >= at {
			all = append(all, e)
		}
	}
	return all
}

// Failure is a way in which a host fails, by its name in the API.
type Failure string

// The failures that Haven predicts.
const (
	Hang      Failure = "hung"
	PowerLoss Failure = "power-lost" // the BMC still answers
	MainsLoss Failure = "mains-lost"
)

// Fail fails a host for good: neither a reset nor a power-on command boots it again.
func (c *Cluster) Fail(h *Host, how Failure) {
	c.recordFault(true, h, "fails for good: "+string(how))
	h.broken.Store(true)
	if how == Hang {
		h.Freeze(true)
	} else {
		h.PowerOff(how == MainsLoss)
	}
}

// LeaveFaults begins faults of any kind, seconds apart. It repairs some of them and leaves the
// others, whose kinds it returns. The scenario must set Datastores.
func (c *Cluster) LeaveFaults(repaired, left int) (kinds []string) {
	var all []faultKind
	for _, f := range slices.Concat(faultKinds(), c.siteFaults()) {
		all = append(all, slices.Repeat([]faultKind{f}, f.weight)...)
	}
	var repairs []func()
	for i := range repaired + left {
		r := rand.New(rand.NewPCG(c.s.Seed, 0xfa17+uint64(i)))
		f := all[r.IntN(len(all))]
		if f.name == dataLost {
			c.Sleep(dataLostAfter)
		}
		c.trace.add(Event{At: c.Now(), What: Fault, Text: "kind: " + f.name})
		if repair := f.begin(c, r); i >= repaired {
			kinds = append(kinds, f.name)
		} else if repair != nil {
			repairs = append(repairs, repair)
		}
		c.Sleep(time.Duration(r.Int64N(int64(15 * time.Second))))
		if i == repaired-1 {
			c.repairedAt = c.Now()
			for _, repair := range repairs {
				repair()
			}
		}
	}
	return kinds
}

// siteFaults are the faults that need more than the default scenario. Chaos does not draw them
// with the others, so that its seeds keep their meaning.
func (c *Cluster) siteFaults() []faultKind {
	all := []faultKind{
		{name: "datastore", weight: 24, begin: datastoreFault},
		{name: "bridge missing", weight: 5, begin: onSomeHosts((*Cluster).RemoveBridge)},
		{name: "filter missing", weight: 5, begin: onSomeHosts((*Cluster).RemoveFilter)},
		{name: "fence devices unreachable", weight: 8, begin: onSomeHosts((*Cluster).CutFromBMCs)},
		{name: "one BMC unreachable", weight: 5, begin: bmcRouteFault},
		{name: "disk activity hidden", weight: 3, begin: blindFault},
		{name: "disks changed", weight: 3, begin: func(c *Cluster, _ *rand.Rand) func() { c.changeDisks(c.Now() + 15*time.Second); return nil }},
	}
	if len(c.config.LockRelease) > 0 {
		all = append(all, faultKind{name: "lock release fails", weight: 20, begin: onSomeHosts((*Cluster).BreakLockRelease)})
	}
	if c.s.SparePaths > 0 {
		all = append(all, faultKind{name: "one path", weight: 200, begin: pathFault})
	}
	if c.s.Cuts {
		all = append(all,
			faultKind{name: "storage device", weight: 10, begin: cutDeviceFault},
			faultKind{name: "stall", weight: 5, begin: stallFault},
			faultKind{name: "fault during a cut", weight: 3, begin: returnFault})
	}
	return all
}

// onSomeHosts returns a fault of any number of hosts.
func onSomeHosts(set func(c *Cluster, h *Host, on bool)) func(*Cluster, *rand.Rand) func() {
	return func(c *Cluster, r *rand.Rand) func() {
		some := r.Perm(len(c.hosts))[:1+r.IntN(len(c.hosts))]
		all := func(on bool) {
			for _, i := range some {
				set(c, c.hosts[i], on)
			}
		}
		all(true)
		return func() { all(false) }
	}
}

func datastoreFault(c *Cluster, r *rand.Rand) func() {
	n, how := 1+r.IntN(len(c.datastores)), []StoreFault{StoreHangs, StoreFails, StoreReadOnly, StoreUnmounted}[r.IntN(4)]
	return onSomeHosts(func(c *Cluster, h *Host, on bool) { c.BreakDatastore(h, n, map[bool]StoreFault{true: how}[on]) })(c, r)
}

func bmcRouteFault(c *Cluster, r *rand.Rand) func() {
	of := c.anyHypervisor(r)
	return onSomeHosts(func(c *Cluster, h *Host, on bool) {
		c.recordFault(on, h, fmt.Sprintf("cannot reach the BMC of %s", of.ID))
		of.BMC.change(func(b *BMC) {
			if b.hiddenFrom = slices.DeleteFunc(b.hiddenFrom, func(o *Host) bool { return o == h }); on {
				b.hiddenFrom = append(b.hiddenFrom, h)
			}
		})
	})(c, r)
}

func blindFault(c *Cluster, _ *rand.Rand) func() {
	set := func(on bool) { c.recordFault(on, nil, "no host sees the activity of disks"); c.BlindDisks(on) }
	set(true)
	return func() { set(false) }
}
