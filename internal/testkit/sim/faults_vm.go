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
	c.recordFault(true, h, "its VM manager does not run")
	h.Machine.Down(true)
	return c.undoOnce(func() { c.recordFault(false, h, "its VM manager runs"); h.Machine.Down(false) })
}

// libvirtDown reports whether libvirt is stopped on the machine.
func (h *Host) libvirtDown() bool {
	_, err := h.Machine.Dormant()
	return err == nil
}

// wrongVMStateFault makes libvirt list a running VM as shut off or in an unknown state.
func wrongVMStateFault(c *Cluster, r *rand.Rand) func() {
	n, as := c.vms.any(r), []haven.VMState{haven.VMShutOff, haven.VMUnknown}[r.IntN(2)]
	h := c.home(n)
	if h == nil {
		return nil
	}
	c.recordFault(true, h, fmt.Sprintf("lists vm%d as %s", n, as))
	h.Machine.Mistake(VMID(n), as)
	return c.undoOnce(func() { c.recordFault(false, h, fmt.Sprintf("lists vm%d as it is", n)); h.Machine.Mistake(VMID(n), "") })
}

// stuckFault makes a host's guests ignore shutdown requests, and their processes survive a kill.
func stuckFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	set := func(on bool) {
		c.recordFault(on, h, "its VMs do not end when they are told to")
		h.Machine.Deaf(on)
		h.Machine.Stuck(on)
	}
	set(true)
	return c.undoOnce(func() { set(false) })
}

// crashLoopFault has a VM crash soon after each start, wherever that is.
func crashLoopFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	c.recordFault(true, nil, fmt.Sprintf("vm%d crashes again and again", n))
	return c.repeat(4*time.Second, func() { c.crash(n) }, func() { c.recordFault(false, nil, fmt.Sprintf("vm%d crashes no more", n)) })
}

func (c *Cluster) crash(n int) {
	if h := c.home(n); h != nil && !h.frozen() {
		c.endsOn(h, n)
		h.Machine.UserStop(VMID(n), true)
	}
}

// Crash crashes the n-th VM.
func (c *Cluster) Crash(n int) { c.crash(n) }

// brokenMoveFault asks Haven to migrate a VM, and keeps aborting that VM's migrations.
func brokenMoveFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	c.recordFault(true, nil, fmt.Sprintf("migrations of vm%d fail", n))
	_ = c.Operate(client.PathVM(string(VMID(n)))+"/migrate", client.Act{By: "sim"})
	return c.repeat(2*time.Second, func() {
		for _, h := range c.hosts {
			h.Machine.BreakMigration(VMID(n))
		}
	}, func() { c.recordFault(false, nil, fmt.Sprintf("vm%d can move", n)) })
}

// userPauseAction pauses a VM, as its user or its guest watchdog would.
func userPauseAction(c *Cluster, r *rand.Rand) func() {
	return c.pause(c.vms.any(r), []string{"user", "watchdog"}[r.IntN(2)])
}

func renameAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	return c.interrupt(n, "stops and renames", func(h *Host) bool {
		h.Machine.UserStop(VMID(n), false)
		h.Machine.UserRename(VMID(n), fmt.Sprintf("vm%d-%d", n, r.IntN(1000)))
		return true
	})
}

func saveAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	return c.interrupt(n, "saves", func(h *Host) bool { return h.Machine.UserSave(VMID(n)) })
}

// interrupt stops VM n by calling end. It returns a function that starts the VM from its current
// definition.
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

// elsewhereAction stops a VM, and later starts it manually on another host.
func elsewhereAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil || h.frozen() {
		return nil
	}
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("stops vm%d", n)})
	c.endsOn(h, n)
	c.stopVM(h, n)
	boot, to := h.Boot(), c.otherHypervisor(r, h)
	return c.undoOnce(func() {
		if c.mayStartAgain(h, boot, n) && !to.frozen() && !to.libvirtDown() {
			c.recordFault(true, to, fmt.Sprintf("is given vm%d by hand, away from %s", n, h.ID))
			c.UserStart(to, n)
		}
	})
}

// bareMigrationAction migrates a VM manually without defining it on the target.
func bareMigrationAction(c *Cluster, r *rand.Rand) func() {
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

// strandFault asks Haven to migrate a VM from a host whose libvirt restarts at each switch-over.
func strandFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil {
		return nil
	}
	set := func(on bool) {
		c.recordFault(on, h, "its migrations break off at the switch-over")
		h.Machine.Strand(on)
	}
	set(true)
	_ = c.Operate(client.PathVM(string(VMID(n)))+"/migrate", client.Act{By: "sim"})
	return c.undoOnce(func() { set(false) })
}
