package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// routineFaults returns minor everyday faults and actions, which matter when they coincide with a major
// fault.
func routineFaults() []faultKind {
	const s, m = time.Second, time.Minute
	return []faultKind{
		{"helper", 2, helperFault, s, 2 * m},
		{"agent stopped", 2, stopAgentAction, 5 * s, 2 * m},
		{"data directory full", 2, fullFault, 5 * s, 2 * m},
		{"disk missing", 2, missingDiskFault, 10 * s, 2 * m},
		{"disarmed", 1, disarmAction, 5 * s, 1 * m},
		{"confirmed dead", 2, confirmAction, s, s},
		{"priority set", 1, priorityAction, s, s},
		{"move called off", 2, cancelAction, 100 * time.Millisecond, 4 * s},
		{"VM redefined", 2, redefineAction, s, s},
		{"unprotected VM", 2, unprotectedAction, 2 * s, 30 * s},
	}
}

func helperFault(c *Cluster, r *rand.Rand) func() { return c.KillHelper(c.anyHypervisor(r)) }

// KillHelper ends a host's helper. It returns a function that starts it again, or nil if none ran.
func (c *Cluster) KillHelper(h *Host) func() {
	h.mu.Lock()
	p := h.helper
	h.helper = nil
	h.mu.Unlock()
	if p == nil {
		return nil
	}
	c.recordFault(true, h, "its helper is killed")
	p.kill()
	return func() { c.recordFault(false, h, "its helper is started"); h.startHelper(p.processRun.boot) }
}

// stopAgentAction stops an agent cleanly, and starts it again later.
func stopAgentAction(c *Cluster, r *rand.Rand) func() {
	h := c.anyHost(r)
	if !h.StopAgent() {
		return nil
	}
	return h.StartAgent
}

// StopAgent stops the agent cleanly. It returns false if the agent is down or the host is frozen.
func (h *Host) StopAgent() bool {
	a := h.Agent()
	if a == nil || h.frozen() {
		return false
	}
	h.c.recordFault(true, h, "its agent is stopped by an operator")
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = a.Leave(ctx, haven.LeaveStopped) // The agent stops even if no peer gets the announcement.
	h.KillAgent()
	return true
}

func fullFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	c.recordFault(true, h, "has no room to write orders down")
	h.full.Store(true)
	return func() { c.recordFault(false, h, "has room again"); h.full.Store(false) }
}

func missingDiskFault(c *Cluster, r *rand.Rand) func() {
	h, n := c.anyHypervisor(r), c.vms.any(r)
	c.recordFault(true, h, fmt.Sprintf("cannot open the disk of vm%d", n))
	h.Machine.Lack(fmt.Sprintf("%s/vm%d.img", DatastoreDir(c.DatastoreOf(n)), n))
	return func() { c.recordFault(false, h, "has all disks again"); h.Machine.Lack() }
}

func disarmAction(c *Cluster, r *rand.Rand) func() {
	_ = c.Operate("/v1/disarm", client.Act{By: "sim", Reason: "work on the switches", Now: r.IntN(2) == 0})
	return c.arm
}

// arm arms the cluster if it is disarmed.
func (c *Cluster) arm() {
	disarmed := false
	c.Ledger(func(s *ledger.State) { disarmed = s.Disarm != nil })
	if disarmed {
		_ = c.Operate("/v1/arm", client.Act{By: "sim"})
	}
}

// confirmAction confirms a random powered-off host as dead.
func confirmAction(c *Cluster, r *rand.Rand) func() {
	for _, i := range r.Perm(c.s.Hosts) {
		if h := c.hosts[i]; h.Boot() == "" {
			c.ConfirmDead(h)
			break
		}
	}
	return nil
}

func priorityAction(c *Cluster, r *rand.Rand) func() {
	set := haven.Policy{Priority: haven.Priorities()[r.IntN(5)]} // not off
	_ = c.Operate(fmt.Sprintf("/v1/vms/%s/policy", VMID(c.vms.any(r))), client.VMAct{By: "sim", Set: set})
	return nil
}

// cancelAction requests a migration and then cancels it.
func cancelAction(c *Cluster, r *rand.Rand) func() {
	path := fmt.Sprintf("/v1/vms/%s/migrate", VMID(c.vms.any(r)))
	_ = c.Operate(path, client.Act{By: "sim", WhenPossible: true})
	return func() { _ = c.Operate(path, client.Act{By: "sim", Cancel: true}) }
}

func redefineAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	if h := c.home(n); h != nil && !h.frozen() {
		c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("changes the definition of vm%d", n)})
		h.Machine.UserRedefine(VMID(n))
	}
	return nil
}

// unprotectedAction creates an unprotected VM with autostart, and later asks Haven to migrate it. No other
// action touches this VM, so Haven is at fault if it runs twice.
func unprotectedAction(c *Cluster, r *rand.Rand) func() {
	h, n := c.anyHypervisor(r), c.s.VMs+newVMs+1
	if h.Boot() != "" && !h.frozen() && c.vms.started(n, 0) == 0 {
		c.UserStart(h, n)
		if c.s.Guard {
			c.Sleep(time.Millisecond) // until it is defined
		}
		h.Machine.Autostart(VMID(n), true)
		c.Sleep(time.Second)
	}
	_ = c.Operate(fmt.Sprintf("/v1/vms/vm%d/policy", n), client.VMAct{By: "sim", Protect: "no"})
	return func() {
		_ = c.Operate(fmt.Sprintf("/v1/vms/vm%d/migrate", n), client.Act{By: "sim", WhenPossible: true})
	}
}
