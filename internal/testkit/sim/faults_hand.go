package sim

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// strandByHandAction simulates a manual migration that leaves the VM paused at the source. The user cleans
// up later.
func strandByHandAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	from := c.home(n)
	if from == nil {
		return nil
	}
	to, transfer, arrives := c.otherHypervisor(r, from), time.Duration(500+r.IntN(8000))*time.Millisecond, r.IntN(2) == 0
	noticed := make(chan struct{})
	c.wg.Go(func() {
		err := c.World.MigrateStranded(VMID(n), from.Machine, to.Machine, transfer, arrives)
		c.trace.add(Event{At: c.Now(), What: User, Host: from.ID, Text: fmt.Sprintf("migration of vm%d to %s by hand breaks off, arrived=%t: %v", n, to.ID, arrives, err)})
		if err != nil {
			return
		}
		select {
		case <-noticed:
		case <-c.quit:
			return
		}
		c.recordFault(false, from, fmt.Sprintf("the user of vm%d sees to what was left paused", n))
		c.until(time.Second, func() bool {
			if arrives && !c.hasLeftoverHold(n) {
				c.vms.leaves(n) // No master may know that it arrived: see docs/reference/limits.md.
			}
			return from.Machine.UserClearUp(VMID(n), arrives)
		})
	})
	return c.undoOnce(func() { close(noticed) })
}

// hasLeftoverHold reports whether VM n has a hold that asks for its leftover copy to be destroyed.
func (c *Cluster) hasLeftoverHold(n int) (says bool) {
	c.Ledger(func(s *ledger.State) {
		vm := s.VMs[VMID(n)]
		says = vm != nil && vm.Hold.Reason == haven.HoldRest
	})
	return says
}

// until polls until done returns true or the simulation ends.
func (c *Cluster) until(every time.Duration, done func() bool) {
	for !done() {
		select {
		case <-time.After(every):
		case <-c.quit:
			return
		}
	}
}

// preemptStartAction manually starts a VM that Haven is about to start. It draws the cases that are safe
// without the start guard; handStarter draws the others.
func preemptStartAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil || h.frozen() {
		return nil
	}
	return []func(*Cluster, *rand.Rand, *Host, int) func(){startBeforeProof, startAtTarget, startBesideTarget}[r.IntN(3)](c, r, h, n)
}

// startByHand starts VM n on h if the VM runs nowhere and h is healthy. It reports whether it tried.
func (c *Cluster) startByHand(h *Host, n int, when string) bool {
	h.mu.Lock()
	hung := h.libHung
	h.mu.Unlock()
	if hung || !h.Up() || h.frozen() || h.libvirtDown() || len(c.World.RunsOn(VMID(n))) > 0 {
		return false
	}
	c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: fmt.Sprintf("is given vm%d by hand %s", n, when)})
	c.UserStart(h, n)
	return true
}

// startBeforeProof cuts the power of h and immediately starts its VM n on another host.
func startBeforeProof(c *Cluster, r *rand.Rand, h *Host, n int) func() {
	h.keepOff(true)
	h.PowerOff(r.IntN(2) == 0)
	if c.owns(h, n) {
		c.startByHand(c.otherHypervisor(r, h), n, "before its host is proved dead")
	}
	return func() { h.keepOff(false); h.PowerOn() }
}

// owns reports whether the ledger has a VM on a host.
func (c *Cluster) owns(h *Host, n int) (yes bool) {
	c.Ledger(func(s *ledger.State) {
		vm := s.VMs[VMID(n)]
		yes = vm != nil && vm.Phase == ledger.PhaseOwned && vm.Owner == h.ID
	})
	return yes
}

// atOrder crashes a VM, and calls f as On does when its next order is committed.
func (c *Cluster) atOrder(n int, f func(haven.Order)) (off func()) {
	var met atomic.Bool
	off = c.On(func(e Event) {
		if cmd, ok := e.Command.(ledger.CommitOrder); ok && e.Refused == nil && cmd.Order.VM == VMID(n) && !met.Swap(true) {
			f(cmd.Order)
		}
	})
	c.recordFault(true, nil, fmt.Sprintf("vm%d crashes, and its user does not wait", n))
	c.crash(n)
	return off
}

// isOrderPending reports whether the ledger still awaits the outcome of an order.
func (c *Cluster) isOrderPending(o haven.Order) (out bool) {
	c.Ledger(func(s *ledger.State) {
		vm := s.VMs[o.VM]
		out = vm != nil && vm.Phase == ledger.PhaseOrdered && vm.Order.ID == o.ID
	})
	return out
}

// startAtTarget races with an order on its own target.
func startAtTarget(c *Cluster, r *rand.Rand, _ *Host, n int) func() {
	after := time.Duration(1+r.IntN(20000)) * time.Microsecond // about as long as an order takes
	return c.atOrder(n, func(o haven.Order) {
		c.After(after, func() {
			if h := c.Host(o.Target); c.isOrderPending(o) && h.bootIs(o.TargetBoot) {
				c.startByHand(h, n, "while it has the order")
			}
		})
	})
}

// startBesideTarget starts a VM on another host while the order's target is slow, so that the master
// learns of the start in time. Another fault could prevent that, in which case the user stops the VM.
func startBesideTarget(c *Cluster, r *rand.Rand, _ *Host, n int) func() {
	if !c.healthyFor(0) || !c.calmFor(time.Second) {
		return nil
	}
	two := r.Perm(c.s.Hosts)
	return c.atOrder(n, func(o haven.Order) {
		target, h := c.Host(o.Target), c.hosts[two[0]]
		if h == target {
			h = c.hosts[two[1]]
		}
		target.HangLibvirt(true)
		c.After(3*time.Second, func() { target.HangLibvirt(false) })
		c.After(time.Millisecond, func() {
			if !c.whole() || !c.isOrderPending(o) || !c.startByHand(h, n, "while another host has the order") || c.s.Guard {
				return
			}
			c.crashAtNextFault(n, func() bool { return !c.isOrderPending(o) })
		})
	})
}

// crashAtNextFault waits until a VM that was started by hand is safe, and ends it if a fault begins or ends first.
func (c *Cluster) crashAtNextFault(n int, safe func() bool) {
	var ended atomic.Bool
	off := c.On(func(e Event) {
		if (e.What == Fault || e.What == Heal || e.What == AgentDown) && !ended.Swap(true) {
			c.After(0, func() {
				if h := c.home(n); h != nil { // Also on a host that has just frozen.
					c.endsOn(h, n)
					h.Machine.UserStop(VMID(n), true)
				}
			})
		}
	})
	defer off()
	c.until(100*time.Millisecond, func() bool { return ended.Load() || safe() })
}

// whole reports whether there is a master and no network fault.
func (c *Cluster) whole() bool {
	c.mu.Lock()
	cuts := len(c.cuts)
	c.mu.Unlock()
	return cuts == 0 && c.Master() != nil
}
