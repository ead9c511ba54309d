package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// isStale reports whether a host's definition of a VM is a leftover that may be set aside (saved to a file and
// undefined). The VM must have left that host, and now either runs on its owner or was moved there while stopped.
// Any other definition was made by an operator, who may be about to start the VM from it.
func isStale(s *ledger.State, vm *ledger.VM, host haven.HostID) bool {
	if s.Disarm != nil {
		return false
	}
	settled := vm.Runs() || (vm.Relocated() && s.ClaimOn(vm.ID).Host == "")
	runsElsewhere := settled && vm.Owner != host && !vm.InAnyMigration() && s.IsLiveBoot(vm.Owner, vm.OwnerBoot)
	return (runsElsewhere && s.IsLeftoverDefinition(vm, host)) || neverArrived(s, vm, host)
}

// hasOtherDisks reports whether a host runs a VM with other disks than it was last seen with.
func hasOtherDisks(vm *ledger.VM, inv haven.Inventory) bool {
	info, _ := inv.Find(vm.ID)
	last := vm.Revision.Seen.Sum
	return info.DiskSum != 0 && last != 0 && info.DiskSum != last
}

// clearStale removes from vm.LeftoverDefinitionHosts the hosts that no longer have a leftover definition of the VM.
func (pr *protector) clearStale(s *ledger.State, vm *ledger.VM) {
	if vm.Phase != ledger.PhaseOwned || vm.InAnyMigration() {
		return
	}
	for _, host := range vm.LeftoverDefinitionHosts {
		if h := s.Hosts[host]; h == nil || pr.lacksDefinition(h, vm) {
			pr.propose(ledger.ClearStale{VM: vm.ID, Host: host, Epoch: vm.Epoch})
		}
	}
}

// clearStaleOfRecorded is clearStale for the recorded VMs.
func (pr *protector) clearStaleOfRecorded(s *ledger.State) {
	hasLeftovers := func(vm *ledger.VM) bool { return len(vm.LeftoverDefinitionHosts) > 0 }
	for _, vm := range recordedWhere(s, hasLeftovers) {
		pr.clearStale(s, vm)
	}
}

// lacksDefinition reports whether a host reports that it has no definition of a VM. A report from before the VM
// reached its current owner may not yet show a definition that a failed start left.
func (pr *protector) lacksDefinition(h *ledger.Host, vm *ledger.VM) bool {
	k := pr.known(h)
	_, listed := k.CurrentInventory().Find(vm.ID)
	return k.CurrentInventory().Complete && !listed && k.ReportedAfter(pr.inventories.phaseSince(vm.ID))
}

// clearUnswept clears a host's Unswept flag once the host has no definition of a VM that should run on another host. The
// flag stands for leftover definitions that old versions did not record for each VM.
func (pr *protector) clearUnswept(s *ledger.State, h *ledger.Host) {
	view := pr.in.Hosts[h.ID]
	if !h.MayHaveUnlistedDefinitions || !view.Connected || !view.CurrentInventory().Complete {
		return
	}
	if !slices.ContainsFunc(view.CurrentInventory().VMs, func(info haven.VMInfo) bool {
		vm := s.VMs[info.ID]
		return vm != nil && vm.Owner != h.ID && vm.Desired == ledger.DesiredRunning
	}) {
		pr.propose(ledger.ClearStale{Host: h.ID})
	}
}
