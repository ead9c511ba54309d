package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func libvirtDownFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	c.tell(true, h, "its VM manager does not run")
	h.Machine.Down(true)
	return c.lasting(func() { c.tell(false, h, "its VM manager runs"); h.Machine.Down(false) })
}

// libvirtDown says whether the machine's VM manager does not run.
func (h *Host) libvirtDown() bool {
	_, err := h.Machine.Dormant()
	return err == nil
}

// mistakeFault is a VM manager that has lost a VM whose process lives, or cannot tell its state.
func mistakeFault(c *Cluster, r *rand.Rand) func() {
	n, as := c.vms.any(r), []haven.VMState{haven.VMShutOff, haven.VMUnknown}[r.IntN(2)]
	h := c.home(n)
	if h == nil {
		return nil
	}
	c.tell(true, h, fmt.Sprintf("lists vm%d as %s", n, as))
	h.Machine.Mistake(VMID(n), as)
	return c.lasting(func() { c.tell(false, h, fmt.Sprintf("lists vm%d as it is", n)); h.Machine.Mistake(VMID(n), "") })
}

// stuckFault has guests ignore a shutdown, and processes that were killed stay.
func stuckFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	set := func(on bool) {
		c.tell(on, h, "its VMs do not end when they are told to")
		h.Machine.Deaf(on)
		h.Machine.Stuck(on)
	}
	set(true)
	return c.lasting(func() { set(false) })
}

// crashLoopFault has a VM crash soon after each start, wherever that is.
func crashLoopFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	c.tell(true, nil, fmt.Sprintf("vm%d crashes again and again", n))
	return c.repeat(4*time.Second, func() { c.crash(n) }, func() { c.tell(false, nil, fmt.Sprintf("vm%d crashes no more", n)) })
}

func (c *Cluster) crash(n int) {
	if h := c.home(n); h != nil && !h.frozen() {
		c.endsOn(h, n)
		h.Machine.UserStop(VMID(n), true)
	}
}

// Crash makes the n-th VM end by itself.
func (c *Cluster) Crash(n int) { c.crash(n) }

// brokenMoveFault is an operator who has a VM moved, whose migrations break off.
func brokenMoveFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	c.tell(true, nil, fmt.Sprintf("migrations of vm%d fail", n))
	_ = c.Operate(client.PathVM(string(VMID(n)))+"/migrate", client.Act{By: "sim"})
	return c.repeat(2*time.Second, func() {
		for _, h := range c.hosts {
			h.Machine.BreakMigration(VMID(n))
		}
	}, func() { c.tell(false, nil, fmt.Sprintf("vm%d can move", n)) })
}

// userPauseDeed is a user who pauses a VM, or the watchdog of its guest.
func userPauseDeed(c *Cluster, r *rand.Rand) func() {
	return c.pause(c.vms.any(r), []string{"user", "watchdog"}[r.IntN(2)])
}

func renameDeed(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	return c.interrupt(n, "stops and renames", func(h *Host) bool {
		h.Machine.UserStop(VMID(n), false)
		h.Machine.UserRename(VMID(n), fmt.Sprintf("vm%d-%d", n, r.IntN(1000)))
		return true
	})
}

func saveDeed(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	return c.interrupt(n, "saves", func(h *Host) bool { return h.Machine.UserSave(VMID(n)) })
}

// interrupt is a user who ends a VM in some way, and later starts it as it is defined then.
func (c *Cluster) interrupt(n int, how string, end func(*Host) bool) func() {
	h := c.home(n)
	if h == nil || h.frozen() || !end(h) {
		return nil
	}
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("%s vm%d", how, n)})
	c.endsOn(h, n)
	c.stopVM(h, n)
	boot := h.Boot()
	return func() {
		switch {
		case !c.mayStartAgain(h, boot, n):
		case c.s.Guard:
			_ = c.startThrough(h.hook, h, n, nil) // The transcript has the error.
		case h.Machine.UserStartDefined(VMID(n)):
			c.vms.started(n, 1)
		}
	}
}

// elsewhereDeed is a user who stops a VM, and later starts it on another host.
func elsewhereDeed(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil || h.frozen() {
		return nil
	}
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("stops vm%d", n)})
	c.endsOn(h, n)
	c.stopVM(h, n)
	boot, to := h.Boot(), c.otherHypervisor(r, h)
	return c.lasting(func() {
		if c.mayStartAgain(h, boot, n) && !to.frozen() && !to.libvirtDown() {
			c.tell(true, to, fmt.Sprintf("is given vm%d by hand, away from %s", n, h.ID))
			c.UserStart(to, n)
		}
	})
}

// bareMigrationDeed is a user who migrates a VM by hand, without its definition.
func bareMigrationDeed(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	from := c.home(n)
	if from == nil {
		return nil
	}
	to, transfer := c.otherHypervisor(r, from), time.Duration(500+r.IntN(8000))*time.Millisecond
	c.wg.Go(func() {
		err := c.World.MigrateBare(VMID(n), from.Machine, to.Machine, transfer, 500*time.Millisecond)
		c.trace.add(Event{At: c.Now(), What: User, Host: from.ID, Text: fmt.Sprintf("migration of vm%d to %s without its definition: %v", n, to.ID, err)})
	})
	return nil
}

// strandFault is an operator who has a VM moved from a host whose VM manager restarts at each switch-over.
func strandFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil {
		return nil
	}
	set := func(on bool) {
		c.tell(on, h, "its migrations break off at the switch-over")
		h.Machine.Strand(on)
	}
	set(true)
	_ = c.Operate(client.PathVM(string(VMID(n)))+"/migrate", client.Act{By: "sim"})
	return c.lasting(func() { set(false) })
}
