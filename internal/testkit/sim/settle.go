package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// settleWithin is how long a healed cluster may take until every VM runs. A VM
// whose starts failed several times waits for up to a quarter of an hour.
const settleWithin = 40 * time.Minute

// operatorOffWithin bounds the wait for an operator's power-off, whose end may never be recorded.
const operatorOffWithin = 2 * time.Minute

// operatorOffPending reports whether a power-off that an operator asked for may still take effect.
func (k *checker) operatorOffPending() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, off := range k.asked {
		if time.Since(off.at) < operatorOffWithin {
			return true
		}
	}
	return false
}

// settle heals all faults and checks that the cluster recovers completely (P7).
func (c *Cluster) settle() {
	c.recordFault(false, nil, "the script ends") // Hooks must see this event before they are removed.
	c.ended.Store(true)
	c.mu.Lock()
	clear(c.hooks) // Otherwise the healing could trigger a pending fault.
	c.mu.Unlock()
	c.HealAll()
	c.Sleep(c.s.BootTakes + Grace)
	for end := time.Now().Add(operatorOffWithin); c.check.operatorOffPending() && time.Now().Before(end); {
		c.Sleep(time.Second)
	}
	// The cluster must stay healthy, and all ledgers must agree. A remediation may still restart a VM at this
	// point, in which case the check is repeated.
	for tries := 1; ; tries++ {
		if missing := c.awaitRecovery(); missing != "" {
			c.check.violate("P7", "%s after everything was healed: %s", settleWithin, missing)
			return
		}
		c.Sleep(5 * time.Second)
		m := c.missing(true)
		if m == "" {
			break
		}
		if tries == 3 || !c.isRemediating() {
			c.check.violate("P7", "the healed cluster does not stay well: %s", m)
			break
		}
	}
	c.compareLedgers()
}

// isRemediating reports whether a remediation of any VM is in progress.
func (c *Cluster) isRemediating() (yes bool) {
	c.Ledger(func(s *ledger.State) {
		for _, vm := range s.VMs {
			_, under := vm.CurrentRemediation()
			yes = yes || under || vm.Freed != nil && vm.Freed.By == ledger.FreedByRemediation && vm.Phase != ledger.PhaseOwned
		}
	})
	return yes
}

// awaitRecovery waits until the cluster is healthy. After settleWithin it returns the remaining problem.
func (c *Cluster) awaitRecovery() (missing string) {
	for end := time.Now().Add(settleWithin); time.Now().Before(end); {
		if missing = c.missing(false); missing == "" {
			return ""
		}
		c.repairAsOperator()
		c.Sleep(500 * time.Millisecond)
	}
	return missing
}

// repairAsOperator performs the repairs that Haven leaves to an operator, such as powering on fenced
// hosts, ending maintenance and trusting a BMC again.
func (c *Cluster) repairAsOperator() {
	c.repair()
	c.arm()
	var distrusted, worked []haven.HostID
	c.Ledger(func(s *ledger.State) {
		for _, id := range s.HostIDs() {
			if s.Hosts[id].Maintenance != nil {
				worked = append(worked, id)
			}
			if s.Hosts[id].Power.Distrust != "" {
				distrusted = append(distrusted, id)
			}
		}
	})
	c.rebootForUnknownOrders()
	c.retryUnclaimed()
	c.repairDefinitions()
	c.acceptUnidentifiedDisks()
	c.resumeStranded()
	c.destroyLeftCopies()
	for _, id := range worked {
		_ = c.Operate("/v1/hosts/"+string(id)+"/maintenance/end", client.Act{By: "sim"})
	}
	for _, id := range distrusted {
		_ = c.Operate("/v1/hosts/"+string(id)+"/trust-bmc", client.Act{Reason: "the board is the right one"})
	}
}

// retryUnclaimed retries the VMs that Haven holds because they might run outside the cluster, provided
// that they really run nowhere.
func (c *Cluster) retryUnclaimed() {
	var home []haven.VMID
	where := c.vmLocations()
	c.Ledger(func(s *ledger.State) {
		for id, vm := range s.VMs {
			if vm.MayRunUnseen() && vm.Phase == ledger.PhaseFreed && len(where[id]) == 0 {
				home = append(home, id)
			}
		}
	})
	for _, id := range home {
		c.trace.add(Event{At: c.Now(), What: User, VM: id, Text: "an operator has " + shortVM(id) + " tried again: it is not outside"})
		_ = c.Operate(client.PathVM(string(id))+"/retry", client.Act{Reason: "it is not outside"})
	}
}

// resumeStranded discards the target's copy of a VM that a migration left paused, and resumes the VM at
// the source. Haven holds such a VM if it cannot rule out that it ran at the target, because the ledger
// was restored or the target's boot has ended.
func (c *Cluster) resumeStranded() {
	left := map[haven.VMID]ledger.Migration{}
	c.Ledger(func(s *ledger.State) {
		for id, vm := range s.VMs {
			paused := vm.Hold.Reason == haven.HoldPaused || vm.Hold.Reason == haven.HoldRest
			if m := vm.Migration; m != nil && m.Detail == "the ledger was restored" && paused && vm.Owner == m.From {
				left[id] = *m
			}
			if m := vm.OpenMigration(); m != nil && !s.IsLiveBoot(m.To, m.ToBoot) && strings.Contains(vm.Hold.Detail, string(m.From)+": paused (") {
				left[id] = *m
			}
		}
	})
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for id, m := range left {
		err := c.Host(m.To).Machine.Hypervisor().Discard(ctx, id)
		if err == nil {
			err = c.Host(m.From).Machine.Hypervisor().Resume(ctx, id)
		}
		c.trace.add(Event{At: c.Now(), What: User, Host: m.From, VM: id, Text: fmt.Sprintf("an operator lets %s go on: %v", shortVM(id), err)})
	}
}

// destroyLeftCopies follows the advice for a VM that a restore of the ledger left paused on its migration's target.
func (c *Cluster) destroyLeftCopies() {
	targets := map[haven.VMID]haven.HostID{}
	c.Ledger(func(s *ledger.State) {
		for id, vm := range s.VMs {
			if m := vm.Migration; m != nil && m.Detail == "the ledger was restored" && strings.Contains(vm.Hold.Detail, "left a paused copy on "+string(m.To)) {
				targets[id] = m.To
			}
		}
	})
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for id, host := range targets {
		err := c.Host(host).Machine.Hypervisor().Discard(ctx, id)
		c.trace.add(Event{At: c.Now(), What: User, Host: host, VM: id, Text: fmt.Sprintf("an operator destroys the paused copy of %s: %v", shortVM(id), err)})
	}
}

// rebootForUnknownOrders reboots the targets of orders whose outcome is unknown, as the VM's hold advises.
// Such a host has lost its data directory, or got the order from an earlier ledger generation.
func (c *Cluster) rebootForUnknownOrders() {
	var hosts []haven.HostID
	c.Ledger(func(s *ledger.State) {
		for _, vm := range s.VMs {
			if vm.Phase != ledger.PhaseOrdered || vm.Hold.Reason != haven.HoldOrderUnknown {
				continue
			}
			if h := s.Hosts[vm.Order.Target]; h != nil && (h.State != vm.Order.TargetState || vm.Order.Term.Generation < s.Generation) && h.Boot == vm.Order.TargetBoot {
				hosts = append(hosts, h.ID)
			}
		}
	})
	for _, id := range hosts {
		h := c.Host(id)
		c.recordFault(true, h, "is rebooted by an operator")
		h.powerLost("rebooted")
		c.Sleep(time.Second)
		h.PowerOn()
		c.Sleep(c.s.BootTakes + Grace)
	}
}

// missing describes the first problem of the cluster, or returns "" if it is healthy. A migration in
// progress counts as a problem unless mayMove is set.
func (c *Cluster) missing(mayMove bool) string {
	if c.Master() == nil {
		return "no master"
	}
	for _, h := range c.Members() {
		if !h.Up() {
			return fmt.Sprintf("the agent of %s is down", h.ID)
		}
	}
	why := c.stillCut()
	say := func(format string, args ...any) {
		if why == "" {
			why = fmt.Sprintf(format, args...)
		}
	}
	type claim struct {
		vm      haven.VMID
		owner   haven.HostID
		desired ledger.Desired
	}
	var claims []claim
	moving, where := map[haven.VMID]bool{}, c.vmLocations()
	c.Ledger(func(s *ledger.State) {
		for _, h := range c.Members() {
			reg := s.Hosts[h.ID]
			if reg == nil || reg.Boot != h.Boot() {
				say("%s is not registered in its present boot", h.ID)
			} else if reg.HasProof() {
				say("%s lives and is proved dead", h.ID)
			}
		}
		for _, in := range s.OpenIncidents() {
			say("incident %s is open, %s, hold %q %s", in.ID, in.Step, in.Hold.Reason, in.Hold.Detail)
		}
		for _, id := range s.VMIDs() {
			vm := s.VMs[id]
			if vm.MayRunUnseen() && vm.Phase == ledger.PhaseFreed && slices.Equal(where[id], []haven.HostID{outside}) {
				continue
			}
			if vm.Desired == ledger.DesiredRunning && vm.Phase != ledger.PhaseOwned {
				say("%s is %s, hold %q %s, freed %+v, order %+v", vm.Name, vm.Phase, vm.Hold.Reason, vm.Hold.Detail, vm.Freed, vm.Order)
			}
			if !vm.InAnyMigration() {
				claims = append(claims, claim{id, vm.Owner, vm.Desired})
				continue
			}
			moving[id] = true
			if !mayMove {
				say("%s is on the move", vm.Name)
			}
		}
	})
	for _, n := range c.vms.mustRun() {
		if at := c.World.RunsOn(VMID(n)); len(at) == 0 || len(at) > 1 && !moving[VMID(n)] { // A migration's target has a paused copy.
			say("vm%d, which no user ever stopped, runs on %v", n, at)
		}
	}
	for _, cl := range claims {
		at := c.World.RunsOn(cl.vm)
		switch {
		case cl.desired == ledger.DesiredRunning && len(at) != 1:
			say("%s runs on %v, the ledger says on %s", shortVM(cl.vm), at, cl.owner)
		case cl.desired == ledger.DesiredRunning && at[0] != cl.owner:
			say("%s runs on %s, the ledger says on %s", shortVM(cl.vm), at[0], cl.owner)
		case cl.desired == ledger.DesiredStopped && len(at) > 0 && !slices.Equal(at, []haven.HostID{outside}): // Only users bring VMs there.
			say("%s was stopped by its user and runs on %v", shortVM(cl.vm), at)
		}
	}
	return why
}

// compareLedgers checks that all agents that applied the same entries have the
// same state.
func (c *Cluster) compareLedgers() {
	byIndex := map[uint64]string{}
	who := map[uint64]haven.HostID{}
	for _, h := range c.hosts {
		a := h.Agent()
		if a == nil {
			continue
		}
		var text string
		var index uint64
		a.Ledger().View(func(s *ledger.State, at ledger.Position) {
			data, err := json.Marshal(s)
			if err != nil {
				data = []byte(err.Error())
			}
			text, index = string(data), at.Index
		})
		if old, ok := byIndex[index]; ok && old != text {
			c.check.violate("P7", "the ledgers of %s and %s differ at entry %d", who[index], h.ID, index)
		}
		byIndex[index], who[index] = text, h.ID
	}
}
