package sim

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// rareFaults returns the less frequent kinds of fault.
func rareFaults() []faultKind {
	const s, m = time.Second, time.Minute
	return []faultKind{
		{"board lies off", 2, lieFault, 10 * s, 2 * m},
		{"board refuses", 1, refusingBMCFault, 10 * s, 2 * m},
		{"another board", 1, otherBMCFault, 10 * s, 2 * m},
		{"link flaps", 1, flapFault, 15 * s, 1 * m},
		{"switch", 1, switchFault, s, 1 * m},
		{"one store", 2, oneStoreFault, 5 * s, 2 * m},
		{"shutdown stalls", 1, stalledShutdownFault, s, 1 * m},
		{"libvirt down", 2, libvirtDownFault, 2 * s, 2 * m},
		{"VM mistaken", 1, wrongVMStateFault, 2 * s, 1 * m},
		{"VMs do not end", 1, stuckFault, 10 * s, 2 * m},
		{"crash loop", 1, crashLoopFault, 5 * s, 20 * s},
		{"migrations fail", 1, brokenMoveFault, 5 * s, 1 * m},
		{"VM paused", 1, userPauseAction, 5 * s, 1 * m},
		{"VM renamed", 1, renameAction, s, 10 * s},
		{"VM saved", 1, saveAction, s, 50 * s},
		{"ledger restored", 2, restoreAction, s, 50 * s},
		{"quorum recovered", 1, recoverAction, s, 20 * s},
		{"old voter returns", 1, oldVoterFault, 5 * s, 50 * s},
		{"restore forced", 1, forcedRestoreAction, 100 * time.Millisecond, 10 * s},
		{"power command", 1, powerAction, 5 * s, 50 * s},
		{"another store", 1, otherStoreFault, 5 * s, 2 * m},
		{"started elsewhere", 1, elsewhereAction, 2 * s, 50 * s},
		{"bare migration", 1, bareMigrationAction, s, s},
		{"source left paused", 1, strandFault, 5 * s, 30 * s},
		{"left paused by hand", 1, strandByHandAction, 10 * s, 1 * m},
		{"started before Haven", 2, preemptStartAction, 10 * s, 1 * m},
		{"power-off asked for", 1, askOffAction, 5 * s, 50 * s},
		{"second store", 1, secondStoreFault, 5 * s, 2 * m},
		{Outlet, 1, outletFault, 5 * s, 2 * m},
	}
}

// undoOnce wraps undo so that it runs only once: when the fault ends or in HealAll, whichever is first.
func (c *Cluster) undoOnce(undo func()) func() {
	var done atomic.Bool // Blocking on a sync.Once would stop the virtual clock.
	once := func() {
		if !done.Swap(true) {
			undo()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pendingUndos = append(c.pendingUndos, once)
	return once
}

func (c *Cluster) undoPending() {
	c.mu.Lock()
	pendingUndos := c.pendingUndos
	c.pendingUndos = nil
	c.mu.Unlock()
	for _, undo := range pendingUndos {
		undo()
	}
}

// repeat calls f now and at every interval. When the fault is undone, it stops and calls end.
func (c *Cluster) repeat(every time.Duration, f, end func()) (undo func()) {
	over := make(chan struct{})
	c.wg.Go(func() {
		for {
			f()
			select {
			case <-time.After(every):
			case <-over:
				end()
				return
			case <-c.quit:
				return
			}
		}
	})
	return c.undoOnce(func() { close(over) })
}

// lieFault makes a BMC report "off" whenever its host has been visibly alive for two seconds. Once Haven
// distrusts the BMC, the false readings continue even if the host falls silent. A first false reading for
// a completely silent host is indistinguishable from a power failure: see docs/reference/limits.md.
func lieFault(c *Cluster, r *rand.Rand) func() {
	h, silent := c.anyHypervisor(r), c.Now()
	var says haven.PowerState
	say := func(state haven.PowerState) {
		if says != state {
			says = state
			c.Lie(h, state)
		}
	}
	return c.repeat(100*time.Millisecond, func() {
		if !c.showsLife(h) && !c.distrusts(h) {
			silent = c.Now()
			say("")
		} else if c.Now()-silent >= 2*time.Second {
			say(haven.PowerOff)
		}
	}, func() { say("") })
}

// distrusts reports whether the ledger distrusts a host's BMC.
func (c *Cluster) distrusts(h *Host) (yes bool) {
	c.Ledger(func(s *ledger.State) { yes = s.Hosts[h.ID] != nil && s.Hosts[h.ID].Power.Distrust != "" })
	return yes
}

// showsLife reports whether h runs its agent or helper, and the network or a store works for all hosts.
func (c *Cluster) showsLife(h *Host) bool {
	c.mu.Lock()
	way := len(c.cuts) == 0
	c.mu.Unlock()
	for _, s := range c.heartbeatStores() {
		whole := true
		for _, o := range c.hosts {
			whole = whole && s.fault(o.ID) == ""
		}
		way = way || whole
	}
	return way && !h.frozen() && (h.Up() || h.helperUp())
}

func refusingBMCFault(c *Cluster, r *rand.Rand) func() {
	h, why := c.anyHypervisor(r), []error{fencing.ErrAuth, fencing.ErrBusy, fencing.ErrNoState}[r.IntN(3)]
	c.recordFault(true, h, "its BMC: "+why.Error())
	h.BMC.change(func(b *BMC) { b.refuses = why })
	return func() { c.recordFault(false, h, "its BMC works"); h.BMC.repair() }
}

// otherBMCFault gives the address of a host's BMC to the BMC of another host. Half of the time the host
// hangs, and the address changes while it is being fenced.
func otherBMCFault(c *Cluster, r *rand.Rand) func() {
	two := r.Perm(c.s.Hosts)
	h, other := c.hosts[two[0]], c.hosts[two[1]]
	if r.IntN(2) == 0 && !h.frozen() {
		c.SwapAtCommand(h, other)
		c.recordFault(true, h, "is frozen")
		h.Freeze(true)
		return func() { c.recordFault(false, h, "thaws, and its BMC works"); h.BMC.repair(); h.Freeze(false) }
	}
	c.recordFault(true, h, "at the address of its BMC is that of "+string(other.ID))
	h.BMC.change(func(b *BMC) { b.instead = other.BMC })
	return func() { c.recordFault(false, h, "its BMC works"); h.BMC.repair() }
}

func flapFault(c *Cluster, r *rand.Rand) func() {
	h, down := c.anyHost(r), false
	return c.repeat(time.Duration(2+r.IntN(6))*time.Second, func() { down = !down; c.Isolate(h, down) }, func() { c.Isolate(h, false) })
}

func switchFault(c *Cluster, _ *rand.Rand) func() {
	all := func(on bool) {
		for _, h := range c.hosts {
			c.Isolate(h, on)
		}
	}
	all(true)
	return func() { all(false) }
}

// oneStoreFault breaks one store, for one host or for all.
func oneStoreFault(c *Cluster, r *rand.Rand) func() {
	return c.breakStore(r, []StoreFault{StoreReadOnly, StoreUnmounted, anyStoreFault(r)}[r.IntN(3)])
}

func otherStoreFault(c *Cluster, r *rand.Rand) func() { return c.breakStore(r, StoreForeign) }

func secondStoreFault(c *Cluster, r *rand.Rand) func() { return c.breakStore(r, StoreSecond) }

func (c *Cluster) breakStore(r *rand.Rand, how StoreFault) (undo func()) {
	s, hosts := c.stores[r.IntN(len(c.stores))], c.hosts
	if r.IntN(2) == 0 {
		hosts = []*Host{c.anyHypervisor(r)}
	}
	set := func(f StoreFault) {
		for _, h := range hosts {
			c.recordFault(f != "", h, fmt.Sprintf("its %s %s", s.name, f))
			s.set(h.ID, f)
		}
	}
	set(how)
	return func() { set("") }
}

// stalledShutdownFault announces a shutdown that never proceeds, and later cancels it.
func stalledShutdownFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	a := h.Agent()
	announce := func(reason haven.LeaveReason) {
		if a == nil || h.Agent() != a {
			return
		}
		c.recordFault(reason != haven.LeaveNone, h, "announces a shutdown")
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_ = a.Announce(ctx, reason) // The fault applies even if no peer gets the announcement.
	}
	announce(haven.LeaveShutdown)
	return c.undoOnce(func() { announce(haven.LeaveNone) })
}

// powerAction asks Haven to power a host off by force, and later to power it on.
func powerAction(c *Cluster, r *rand.Rand) func() {
	h := c.otherHypervisor(r, c.Master())
	c.recordFault(true, h, "is to be powered off for an operator")
	_ = c.Operate(client.FencePath(h.ID, haven.ActionOff), client.Act{By: "sim", Reason: "it smokes", Force: true})
	return c.undoOnce(func() {
		if m := c.Master(); m != nil { // It may have stepped down by the time that the request arrives.
			c.check.operatorAsks(askedOn{m.ID, h.ID})
			defer c.check.operatorAsks(askedOn{})
		}
		_ = c.Operate(client.FencePath(h.ID, haven.ActionOn), client.Act{By: "sim", Reason: "it was dust"})
	})
}

// askOffAction repeatedly requests the unforced power-off of an unhealthy host, or of a random host if
// there is none. Haven must refuse while the host is visibly alive (P4).
func askOffAction(c *Cluster, r *rand.Rand) func() {
	first := c.anyHypervisor(r).ID
	return c.repeat(3*time.Second, func() {
		var hosts []client.Host
		if m := c.Master(); m == nil || c.Ask(m, "/v1/hosts", &hosts) != nil {
			return
		}
		id := first
		for _, v := range hosts {
			if v.Verdict != haven.VerdictHealthy && v.Verdict != haven.VerdictDead && !c.Host(v.Host).Witness {
				id = v.Host
			}
		}
		_ = c.Operate(client.FencePath(id, haven.ActionOff), client.Act{By: "sim", Reason: "it looks dead"})
	}, func() {})
}

// Outlet names the kind of fault that happens only in a scenario with Supplies.
const Outlet = "outlet"

// outletFault has one outlet of a host switched off, silent, stuck, slow, locked or miscabled.
func outletFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	if len(h.Outlets) == 0 {
		return nil
	}
	b := h.Outlets[r.IntN(len(h.Outlets))]
	switch r.IntN(7) {
	case 5:
		return miscabledFault(c, h)
	case 6:
		return slowReaderFault(c, h, r)
	case 0:
		b.Switch(false)
		return c.undoOnce(func() { b.Switch(true) })
	case 1:
		Kill(b)
	case 2:
		c.recordFault(true, h, "an outlet of it takes commands and stays on")
		b.change(func(b *BMC) { b.ignores = math.MaxInt })
	case 3:
		Slow(b, time.Duration(r.IntN(3000))*time.Millisecond, time.Duration(r.IntN(10))*time.Second, time.Duration(r.IntN(5000))*time.Millisecond)
	default:
		c.recordFault(true, h, "an outlet of it: "+fencing.ErrAuth.Error())
		b.change(func(b *BMC) { b.refuses = fencing.ErrAuth })
	}
	return func() { c.recordFault(false, h, "its outlet is well"); b.repair() }
}
