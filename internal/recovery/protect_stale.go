package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// isStale reports whether a host's definition of a VM may be set aside: the VM left it there, and
// runs on its owner or was moved there while stopped. Any other definition is an operator's,
// who may be about to start the VM from it.
func isStale(s *ledger.State, vm *ledger.VM, host haven.HostID) bool {
	if s.Disarm != nil {
		return false
	}
	settled := vm.Runs() || vm.Relocated() && s.ClaimOn(vm.ID).Host == ""
	runsElsewhere := settled && vm.Owner != host && !vm.OnTheMove() && s.Boots(vm.Owner, vm.OwnerBoot)
	return runsElsewhere && s.LeftDefinition(vm, host) || neverArrived(s, vm, host)
}

// hasOtherDisks reports whether a host runs a VM with other disks than it was last seen with.
func hasOtherDisks(vm *ledger.VM, inv haven.Inventory) bool {
	info, _ := inv.Find(vm.ID)
	last := vm.Revision.Seen.Sum
	return info.DiskSum != 0 && last != 0 && info.DiskSum != last
}

// clearStale records which of the definitions that a VM left behind are gone.
func (pr *protector) clearStale(s *ledger.State, vm *ledger.VM) {
	if vm.Phase != ledger.PhaseOwned || vm.OnTheMove() {
		return
	}
	for _, host := range vm.StaleOn {
		view := pr.in.Hosts[host]
		_, listed := view.Inventory.Find(vm.ID)
		// A report from before this epoch may not show yet what a failed start has left.
		gone := view.Connected && view.Inventory.Complete && !listed && view.Reported.After(pr.inventories.phaseSince(vm.ID))
		if gone || s.Hosts[host] == nil {
			pr.propose(ledger.ClearStale{VM: vm.ID, Host: host, Epoch: vm.Epoch})
		}
	}
}

// sweep records that a host has none left of the definitions that VMs left there before level 3.
func (pr *protector) sweep(s *ledger.State, h *ledger.Host) {
	view := pr.in.Hosts[h.ID]
	if !h.Unswept || !view.Connected || !view.Inventory.Complete {
		return
	}
	if !slices.ContainsFunc(view.Inventory.VMs, func(info haven.VMInfo) bool {
		vm := s.VMs[info.ID]
		return vm != nil && vm.Owner != h.ID && vm.Desired == ledger.DesiredRunning
	}) {
		pr.propose(ledger.ClearStale{Host: h.ID})
	}
}
