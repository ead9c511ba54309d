package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Without Haven, libvirt's autostart would start a VM on its host however little memory is free. Haven disables
// autostart, so its own memory estimates must not keep a VM from the host where it ran (P12). The memory of a VM
// that is down therefore stays reserved on that host, and the VM may start there without further free memory.
// That ends when Haven gives the memory to another VM, as it can while it has given the first one up.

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
	return allowed && policy.Priority != haven.PriorityOff && view.Connected && view.CurrentInventory().Has(vm.ID) != haven.Yes
}

// noteArrival records when Haven put a VM on the host. A restart on the host where it failed is no arrival.
// The ledger has no time for a start or a migration by hand.
func (t *hostAllocation) noteArrival(vm *ledger.VM, host haven.HostID) {
	var restarted time.Time
	for i := range vm.Outages {
		o := &vm.Outages[i]
		restarted = o.Until
		if o.To == host && o.Host != host {
			t.movedIn = later(t.movedIn, o.Until)
		}
	}
	if m := vm.Migration; m != nil && m.To == host && (m.Result == "" || m.Result == ledger.MoveDone) {
		t.movedIn = later(t.movedIn, m.BegunAt)
	}
	switch o := vm.Order; {
	case o == nil || o.Target != host:
	case vm.LastHost != host && vm.Phase == ledger.PhaseOrdered:
		t.movedIn = later(t.movedIn, o.CommittedAt)
	case !vm.InOutage() && o.CommittedAt.After(restarted):
		t.started = later(t.started, o.CommittedAt)
	}
}

// roomClaim is what a waiting VM needs to have memory reserved on its last host.
type roomClaim int

// The claims, strongest first.
const (
	// roomKept needs nothing: the VM went down in a failure, and Haven has put no other VM there since.
	roomKept roomClaim = iota
	// roomShared needs free memory, or the host's VMs must stay within their earlier peak: an operator has started
	// another VM there since the failure. That VM may have run beside this one before.
	roomShared
	// roomLost needs free memory: Haven has brought a VM from another host since the failure.
	roomLost
	// roomGivenUp needs the host's VMs to stay within their earlier peak: the VM was stopped on purpose.
	roomGivenUp
)

func (t *hostAllocation) claimOf(vm *ledger.VM) roomClaim {
	if !vm.InOutage() {
		return roomGivenUp
	}
	outage := vm.Outages[len(vm.Outages)-1]
	switch down := later(outage.From, outage.Noticed); { // Old records have no Noticed.
	case t.movedIn.After(down):
		return roomLost
	case t.started.After(down):
		return roomShared
	default:
		return roomKept
	}
}

// reserve reserves memory on a host for the waiting VMs that last ran there, as far as their claims allow. It
// returns those VMs, and what is left of the free memory.
func (t *hostAllocation) reserve(h *ledger.Host, cfg *Config, freeMiB uint64, freeHugeMiB int64) (returning []haven.VMID, leftMiB uint64) {
	slices.SortFunc(t.waiting, func(a, b *ledger.VM) int {
		return cmp.Or(cmp.Compare(t.claimOf(a), t.claimOf(b)), cmp.Compare(a.ID, b.ID))
	})
	for _, vm := range t.waiting {
		mib := vm.MemoryMiB + cfg.OverheadMiB
		left := vmrestart.PlanHost{FreeMiB: freeMiB, HugePagesMiB: freeHugeMiB - int64(t.unreportedHugeMiB)}
		if t.claimOf(vm).granted(mib <= left.FreeFor(mayUseHugePages(vm)), t.assignedMiB+vm.MemoryMiB <= h.PeakMiB) {
			returning = append(returning, vm.ID)
			freeMiB -= min(freeMiB, mib)
			t.assignedMiB += vm.MemoryMiB
			t.unreportedHugeMiB += hugePagesMiB(vm)
			t.vcpus += vm.VCPUs
		}
	}
	return returning, freeMiB
}

func (c roomClaim) granted(fits, withinPeak bool) bool {
	switch c {
	case roomKept:
		return true
	case roomShared:
		return fits || withinPeak
	case roomLost:
		return fits
	case roomGivenUp:
		return withinPeak
	}
	return false
}

// withStartRequest returns a copy of the state in which a stopped VM waits to be started.
func withStartRequest(s *ledger.State, vm *ledger.VM) *ledger.State {
	trial, waiting := *s, *vm
	waiting.Phase = ledger.PhaseFreed
	waiting.Desired = ledger.DesiredRunning
	waiting.GaveUp = nil
	trial.VMs = maps.Clone(s.VMs)
	trial.VMs[vm.ID] = &waiting
	return &trial
}

// Overcommitted reports whether a host's active VMs have more memory than restart.memory_percent allows.
func (p *Predictor) Overcommitted(host haven.HostID) bool {
	view := p.m.in.Hosts[host]
	var mib uint64
	for _, info := range view.CurrentInventory().VMs {
		if info.State.Present() && info.Manager == "" {
			mib += info.MemoryMiB
		}
	}
	return view.Load.MemoryMiB > 0 && mib > view.Load.MemoryMiB*cmp.Or(p.m.cfg.MemoryPercent, 100)/100
}
