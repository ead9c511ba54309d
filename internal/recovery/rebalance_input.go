package recovery

import (
	"cmp"
	"maps"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// RebalanceCooldown is how long after a migration a VM counts as recently moved. Such a VM is not moved by an
	// automatic rebalance, nor to even out the load.
	RebalanceCooldown = 6 * time.Hour
	// rebalanceRetry is how long a VM is left out of new plans after a rebalance has failed to migrate it.
	rebalanceRetry = 10 * time.Minute
	// availablePercent is the share of a host's memory that should stay unused.
	availablePercent = 10
)

// Balance returns the input for planning a rebalance: o, plus the hosts' load and which VMs may move.
// o must have been built from the same s and in.
func (o PlanningInput) Balance(s *ledger.State, in Input, cfg Config, failures int) vmrestart.Balance {
	b := vmrestart.Balance{Limits: o.Limits, Failures: failures}
	hostOf := make(map[haven.VMID]haven.HostID, len(o.VMs))
	for _, want := range o.VMs {
		hostOf[want.ID] = want.Last
	}
	for _, h := range o.Hosts {
		host := balanceHost(h, in.Hosts[h.ID], cfg)
		for _, info := range in.Hosts[h.ID].LastInventory().VMs {
			if info.State.Present() && hostOf[info.ID] != h.ID {
				host.OtherVMsMiB += info.MemoryMiB + cfg.OverheadMiB
			}
		}
		b.Hosts = append(b.Hosts, host)
	}
	lacking, cutOffHosts := hostsLacking(in), findCutOffHosts(s, &in)
	for _, want := range o.VMs {
		vm := s.VMs[want.ID]
		if lacks := withStorage(unmetBy(vm, lacking, in), vm, lacking, in); len(lacks) > 0 {
			maps.Copy(lacks, want.Lacks)
			want.Lacks = lacks
		}
		v := vmrestart.BalanceVM{PlanVM: want, Fixed: !mayRebalance(s, in, cfg, vm), NoFailback: s.PolicyOfMove(vm).Failback == haven.FailbackOff}
		v.NoTarget = migrationObstacles(s, in, lacking, pendingMove{vm: vm})
		maps.Copy(v.NoTarget, NetworkUnfit(s, vm, &in, &cfg, true))
		maps.Copy(v.NoTarget, cutOffHosts.unfitFor(s, pendingMove{vm, moveRequest{Cause: ledger.MoveRebalance}}, in.Now, &cfg))
		for host, why := range in.MigrationCheckOf(vm.ID, vm.Owner).OneWay {
			v.NoTarget[host] = cmp.Or(v.NoTarget[host], why.String())
		}
		if last := vm.Migration; last != nil {
			v.MovedRecently = in.Now.Sub(last.BegunAt) < RebalanceCooldown
			// A VM that was moved for load may be idle now. Spreading it again would undo that until the next peak.
			rebalancedHere := last.Request.Cause == ledger.MoveRebalance && last.Result == ledger.MoveDone && last.To == vm.Owner
			v.NoSpread = rebalancedHere && (v.MovedRecently || last.Request.ForLoad)
		}
		v.ReturnsTo = returnHosts(s, cfg, vm)
		if u := in.Hosts[vm.Owner].Usage; u != nil {
			v.MilliCPU = u.VMs[vm.ID]
		}
		b.VMs = append(b.VMs, v)
	}
	return b
}

// mayRebalance reports whether a VM can migrate, and nothing else has plans for it.
func mayRebalance(s *ledger.State, in Input, cfg Config, vm *ledger.VM) bool {
	info, _ := in.Hosts[vm.Owner].LastInventory().Find(vm.ID)
	_, remediating := vm.CurrentRemediation()
	switch {
	case vm.Phase != ledger.PhaseOwned || info.State != haven.VMRunning: // Only a running VM can migrate live.
		return false
	case vm.Hold.Reason != "" || remediating: // The VM has a problem.
		return false
	case vm.AwaitsTraffic() || vm.CurrentCutOff() != nil: // Another move would hide what its last one has done.
		return false
	case vm.InAnyMigration() || vm.MoveRequest != nil: // Another migration is in progress or requested.
		return false
	}
	return len(returnHosts(s, cfg, vm)) == 0 && !RebalanceFailed(s, vm, in.Now)
}

// returnHosts returns the hosts to one of which a VM is to return after planned work, or in a failback that has
// attempts left.
func returnHosts(s *ledger.State, cfg Config, vm *ledger.VM) []haven.HostID {
	if vm.ReturnTo != nil && s.Hosts[vm.ReturnTo.Host] != nil {
		return []haven.HostID{vm.ReturnTo.Host}
	}
	hosts := failbackHosts(s, vm, cfg)
	if len(hosts) == 0 {
		return nil
	}
	if givenUp, _ := failbackHistory(vm); givenUp {
		return nil
	}
	return hosts
}

// RebalanceFailed reports whether a VM is left out because a rebalance has just failed to migrate it.
func RebalanceFailed(s *ledger.State, vm *ledger.VM, now time.Time) bool {
	last := vm.Migration
	switch {
	case last == nil || last.Request.Cause != ledger.MoveRebalance:
		return false
	case s.Rebalance.Caused(last) && s.Rebalance.Next() != nil: // The run goes on, and may try again.
		return false
	}
	return last.Result == ledger.MoveFailed && now.Sub(last.EndedAt) < rebalanceRetry
}

func balanceHost(plan vmrestart.PlanHost, view HostView, cfg Config) vmrestart.BalanceHost {
	h := vmrestart.BalanceHost{PlanHost: plan}
	h.LoadPercent = 0
	h.LastResort = h.LastResort || !view.LastInventory().Complete
	u := view.Usage
	used := cfg.ReserveMiB
	var measured, present, newVCPUs int
	var newMiB uint64
	for _, info := range view.LastInventory().VMs {
		if !info.State.Present() {
			continue
		}
		used += info.MemoryMiB + cfg.OverheadMiB
		present++
		if u == nil {
			continue
		}
		if milli, ok := u.VMs[info.ID]; ok {
			h.MilliCPU, measured = h.MilliCPU+milli, measured+1
		} else {
			newVCPUs += info.VCPUs
			newMiB += info.MemoryMiB + cfg.OverheadMiB
		}
	}
	if h.FreeMiB == 0 {
		h.OvercommitMiB = used - min(used, view.Load.MemoryMiB*cmp.Or(cfg.MemoryPercent, 100)/100)
	}
	if u == nil || h.CPUs == 0 {
		return h
	}
	// Pressure with plenty of unused memory comes from a cgroup's limit, which no migration relieves.
	spare := int64(u.AvailableMiB) - int64(view.Load.MemoryMiB*availablePercent/100)
	h.MemoryPressure = u.MemoryPressure && spare < 0
	h.Measured = measured == present && measured == len(u.VMs)
	if !h.Measured { // A VM has arrived or left since the load was measured.
		h.Bounded = true
		h.MilliCPU = max(h.MilliCPU+u.Other, u.Latest) + 1000*newVCPUs
		h.SpareMiB = spare - int64(newMiB)
		return h
	}
	// Add up the load of the VMs that are on the host now. The host's own mean would include VMs that have left.
	h.MilliCPU, h.SpareMiB = h.MilliCPU+u.Other, spare
	h.CPUPressure = u.Full && min(h.MilliCPU, u.Mean, u.Latest) > h.CPUs*10*vmrestart.OverloadedPercent
	if !h.CPUPressure {
		h.MilliCPU = max(h.MilliCPU, u.Latest)
	}
	return h
}
