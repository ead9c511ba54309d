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

// mishaps are the rarer kinds of faults.
func mishaps() []misfortune {
	const s, m = time.Second, time.Minute
	return []misfortune{
		{"board lies off", 2, lieFault, 10 * s, 2 * m},
		{"board refuses", 1, refusingBoardFault, 10 * s, 2 * m},
		{"another board", 1, otherBoardFault, 10 * s, 2 * m},
		{"link flaps", 1, flapFault, 15 * s, 1 * m},
		{"switch", 1, switchFault, s, 1 * m},
		{"one store", 2, oneStoreFault, 5 * s, 2 * m},
		{"shutdown stalls", 1, stalledShutdownFault, s, 1 * m},
		{"libvirt down", 2, libvirtDownFault, 2 * s, 2 * m},
		{"VM mistaken", 1, mistakeFault, 2 * s, 1 * m},
		{"VMs do not end", 1, stuckFault, 10 * s, 2 * m},
		{"crash loop", 1, crashLoopFault, 5 * s, 20 * s},
		{"migrations fail", 1, brokenMoveFault, 5 * s, 1 * m},
		{"VM paused", 1, userPauseDeed, 5 * s, 1 * m},
		{"VM renamed", 1, renameDeed, s, 10 * s},
		{"VM saved", 1, saveDeed, s, 50 * s},
		{"ledger restored", 2, restoreDeed, s, 50 * s},
		{"quorum recovered", 1, recoverDeed, s, 20 * s},
		{"old voter returns", 1, oldVoterFault, 5 * s, 50 * s},
		{"restore forced", 1, forcedRestoreDeed, 100 * time.Millisecond, 10 * s},
		{"power command", 1, powerDeed, 5 * s, 50 * s},
		{"another store", 1, otherStoreFault, 5 * s, 2 * m},
		{"started elsewhere", 1, elsewhereDeed, 2 * s, 50 * s},
		{"bare migration", 1, bareMigrationDeed, s, s},
		{"source left paused", 1, strandFault, 5 * s, 30 * s},
		{"left paused by hand", 1, strandByHandDeed, 10 * s, 1 * m},
		{"started before Haven", 2, forestallDeed, 10 * s, 1 * m},
		{"power-off asked for", 1, askOffDeed, 5 * s, 50 * s},
		{"second store", 1, secondStoreFault, 5 * s, 2 * m},
		{Outlet, 1, outletFault, 5 * s, 2 * m},
	}
}

// lasting has a fault mended once: at its own end, or when all is healed.
func (c *Cluster) lasting(mend func()) func() {
	var done atomic.Bool // Who waits for a sync.Once stops the virtual clock.
	once := func() {
		if !done.Swap(true) {
			mend()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mends = append(c.mends, once)
	return once
}

func (c *Cluster) mendLasting() {
	c.mu.Lock()
	mends := c.mends
	c.mends = nil
	c.mu.Unlock()
	for _, mend := range mends {
		mend()
	}
}

// repeat calls f now and then again and again, and at last end, once it is mended.
func (c *Cluster) repeat(every time.Duration, f, end func()) (mend func()) {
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
	return c.lasting(func() { close(over) })
}

// lieFault has a BMC say off, whenever its host has shown life for a while. Once Haven has noticed,
// the BMC goes on when the host falls silent. A first lie about a host that is silent on every path
// cannot be told from a power failure: see docs/reference/limits.md.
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

// showsLife says whether a program of a host runs, and the network or a store is whole for all.
func (c *Cluster) showsLife(h *Host) bool {
	c.mu.Lock()
	way := len(c.cuts) == 0
	c.mu.Unlock()
	for _, s := range c.beatStores() {
		whole := true
		for _, o := range c.hosts {
			whole = whole && s.fault(o.ID) == ""
		}
		way = way || whole
	}
	return way && !h.frozen() && (h.Up() || h.helperUp())
}

func refusingBoardFault(c *Cluster, r *rand.Rand) func() {
	h, why := c.anyHypervisor(r), []error{fencing.ErrAuth, fencing.ErrBusy, fencing.ErrNoState}[r.IntN(3)]
	c.tell(true, h, "its BMC: "+why.Error())
	h.BMC.change(func(b *BMC) { b.refuses = why })
	return func() { c.tell(false, h, "its BMC works"); h.BMC.mend() }
}

// otherBoardFault has another host's BMC answer, and obey, at the address of a host's own.
// Half of the time the host hangs, and the address changes hands while it is being fenced.
func otherBoardFault(c *Cluster, r *rand.Rand) func() {
	two := r.Perm(c.s.Hosts)
	h, other := c.hosts[two[0]], c.hosts[two[1]]
	if r.IntN(2) == 0 && !h.frozen() {
		c.SwapAtCommand(h, other)
		c.tell(true, h, "is frozen")
		h.Freeze(true)
		return func() { c.tell(false, h, "thaws, and its BMC works"); h.BMC.mend(); h.Freeze(false) }
	}
	c.tell(true, h, "at the address of its BMC is that of "+string(other.ID))
	h.BMC.change(func(b *BMC) { b.instead = other.BMC })
	return func() { c.tell(false, h, "its BMC works"); h.BMC.mend() }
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

func (c *Cluster) breakStore(r *rand.Rand, how StoreFault) (mend func()) {
	s, hosts := c.stores[r.IntN(len(c.stores))], c.hosts
	if r.IntN(2) == 0 {
		hosts = []*Host{c.anyHypervisor(r)}
	}
	set := func(f StoreFault) {
		for _, h := range hosts {
			c.tell(f != "", h, fmt.Sprintf("its %s %s", s.name, f))
			s.set(h.ID, f)
		}
	}
	set(how)
	return func() { set("") }
}

// stalledShutdownFault is a shutdown that is announced, gets no further, and is called off.
func stalledShutdownFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	a := h.Agent()
	announce := func(reason haven.LeaveReason) {
		if a == nil || h.Agent() != a {
			return
		}
		c.tell(reason != haven.LeaveNone, h, "announces a shutdown")
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_ = a.Announce(ctx, reason) // It is so, whoever has heard of it.
	}
	announce(haven.LeaveShutdown)
	return c.lasting(func() { announce(haven.LeaveNone) })
}

// powerDeed is an operator who has a host powered off by force, and on again.
func powerDeed(c *Cluster, r *rand.Rand) func() {
	h := c.otherHypervisor(r, c.Master())
	c.tell(true, h, "is to be powered off for an operator")
	_ = c.Operate(client.FencePath(h.ID, haven.ActionOff), client.Act{By: "sim", Reason: "it smokes", Force: true})
	return c.lasting(func() {
		_ = c.Operate(client.FencePath(h.ID, haven.ActionOn), client.Act{By: "sim", Reason: "it was dust"})
	})
}

// askOffDeed is an operator who asks again and again, without force, for the power-off of a host that
// is not well; of any, when all are. It must be refused while the host shows life (P4).
func askOffDeed(c *Cluster, r *rand.Rand) func() {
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
		return c.lasting(func() { b.Switch(true) })
	case 1:
		Kill(b)
	case 2:
		c.tell(true, h, "an outlet of it takes commands and stays on")
		b.change(func(b *BMC) { b.ignores = math.MaxInt })
	case 3:
		Slow(b, time.Duration(r.IntN(3000))*time.Millisecond, time.Duration(r.IntN(10))*time.Second, time.Duration(r.IntN(5000))*time.Millisecond)
	default:
		c.tell(true, h, "an outlet of it: "+fencing.ErrAuth.Error())
		b.change(func(b *BMC) { b.refuses = fencing.ErrAuth })
	}
	return func() { c.tell(false, h, "its outlet is well"); b.mend() }
}
