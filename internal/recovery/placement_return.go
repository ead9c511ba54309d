package recovery

import (
	"cmp"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Without Haven, libvirt's autostart would start a VM on its host however little memory is free. Haven disables
// autostart, so its own memory estimates must not keep a VM from the host where it ran (P12). The memory of a VM
// that is down therefore stays reserved on that host, and the VM may start there without further free memory.

// keepsMemoryReserved reports whether a VM's memory stays reserved on its last host: the VM is waiting to start, and may do
// so there. An order to start it on another host does not end the reservation, because that start can still fail.
func keepsMemoryReserved(s *ledger.State, in *Input, vm *ledger.VM) bool {
	waits := vm.Phase == ledger.PhaseFreed || (vm.Phase == ledger.PhaseOrdered && vm.Owner != vm.LastHost)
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

// reserve reserves memory on a host for the waiting VMs that last ran there. It returns those VMs and their total
// memory.
//
// A VM that went down in a failure always gets its reservation. A VM that was stopped on purpose gave its memory
// up, and other VMs may use it now. It gets a reservation only if the total memory of the host's VMs stays within
// its earlier peak.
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
