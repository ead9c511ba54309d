package recovery

import (
	"cmp"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Haven has taken autostart away, so its estimates must not keep a VM from the host where it ran (P12).
// A VM that is down keeps its room there, and needs no free memory to start in it.

// keepsRoom reports whether a VM is waiting to start, and may do so on its last host. An order to
// another host can still fail, so it does not end that.
func keepsRoom(s *ledger.State, in *Input, vm *ledger.VM) bool {
	waits := vm.Phase == ledger.PhaseFreed || vm.Phase == ledger.PhaseOrdered && vm.Owner != vm.LastHost
	if !waits || vm.Desired != ledger.DesiredRunning || vm.GaveUp != nil || s.ClaimOn(vm.ID).Host != "" {
		return false
	}
	if vm.Hold.Reason == haven.HoldOutdated { // It may wait days for an operator.
		return false
	}
	policy, view := s.PolicyOf(vm), in.Hosts[vm.LastHost]
	allowed := len(policy.AllowedHosts) == 0 || slices.Contains(policy.AllowedHosts, vm.LastHost)
	return allowed && policy.Priority != haven.PriorityOff && view.Connected && view.Inventory.Has(vm.ID) != haven.Yes
}

// reserve keeps the room of the waiting VMs that ran on a host, and returns them with their memory.
//
// A VM that was stopped on purpose gave its room up, and other VMs may have it now. It gets it back
// only if the host's VMs then have no more memory than they once had together.
func (t *hostAllocation) reserve(h *ledger.Host, cfg *Config) (returning []haven.VMID, mib uint64) {
	slices.SortFunc(t.waiting, func(a, b *ledger.VM) int { return cmp.Compare(a.ID, b.ID) })
	for _, inOutage := range []bool{true, false} {
		for _, vm := range t.waiting {
			if vm.InOutage() == inOutage && (inOutage || t.assignedMiB+vm.MemoryMiB <= h.PeakMiB) {
				returning = append(returning, vm.ID)
				mib += vm.MemoryMiB + cfg.OverheadMiB
				t.assignedMiB += vm.MemoryMiB
				t.vcpus += vm.VCPUs
			}
		}
	}
	return returning, mib
}

// withStartRequest returns a copy of the state in which a stopped VM waits to be started.
func withStartRequest(s *ledger.State, vm *ledger.VM) *ledger.State {
	trial, waiting := *s, *vm
	waiting.Phase, waiting.Desired, waiting.GaveUp = ledger.PhaseFreed, ledger.DesiredRunning, nil
	trial.VMs = maps.Clone(s.VMs)
	trial.VMs[vm.ID] = &waiting
	return &trial
}

// Overcommitted reports whether a host's active VMs have more memory than restart.memory_percent allows.
func (p *Predictor) Overcommitted(host haven.HostID) bool {
	view := p.m.in.Hosts[host]
	var mib uint64
	for _, info := range view.Inventory.VMs {
		if info.State.Present() && info.Manager == "" {
			mib += info.MemoryMiB
		}
	}
	return view.Connected && view.Load.MemoryMiB > 0 && mib > view.Load.MemoryMiB*cmp.Or(p.m.cfg.MemoryPercent, 100)/100
}
