package recovery

import (
	"path"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// ExpectedLocks returns, for each VM that ran until a host died, the images on which that host must have left a
// write lock. A missing lock shows a switch to another image (P10). It leaves out the VMs that may have given up
// their locks for another reason, and those whose images another host may have locked since.
//
// A VM whose start was ordered in this term is included, so the caller must test the locks before it sends an order.
func ExpectedLocks(s *ledger.State, in Input, dead HostBoot) map[haven.VMID][]string {
	elsewhere := map[haven.VMID]bool{}
	for id, view := range in.Hosts {
		for vm := range knowledge.Named(view.CurrentInventory()) {
			elsewhere[vm] = elsewhere[vm] || id != dead.Host
		}
	}
	images := map[haven.VMID][]string{}
	for id, vm := range s.VMs {
		if !ranUntilDeath(vm, in, dead) || elsewhere[id] || s.ClaimOn(id).Host != "" || endedBeforeDeath(s, vm, in, dead) {
			continue
		}
		for _, disk := range vm.Facts.Needs.Writes {
			if path.IsAbs(disk.Name) && !disk.Shareable && !slices.Contains(images[id], disk.Name) {
				images[id] = append(images[id], disk.Name)
			}
		}
	}
	return images
}

// ranUntilDeath reports whether the ledger had a VM running in a boot, and no start of it has been sent since.
func ranUntilDeath(vm *ledger.VM, in Input, dead HostBoot) bool {
	switch {
	case vm.Revision.Seen.Boot != dead.Boot, vm.Desired != ledger.DesiredRunning, vm.Unprotected:
		return false
	case vm.InAnyMigration(), vm.WentDownMigrating(): // A migration hands the locks over.
		return false
	case vm.Phase == ledger.PhaseOwned: // A revoked storage lease releases the locks before its proof.
		return vm.OwnerBoot == dead.Boot
	case !vm.InOutage() || !vm.Outages[len(vm.Outages)-1].CausedByHost(): // It had crashed, and was being restarted there.
		return false
	case vm.Phase == ledger.PhaseOrdered && vm.Order.Term != in.Term:
		return false
	}
	freedIn, byProof := FreedByDeathOf(vm)
	return byProof && freedIn == dead
}

// FreedByDeathOf returns the boot whose proof of death has freed a VM, if no start has been refused or has failed since.
func FreedByDeathOf(vm *ledger.VM) (HostBoot, bool) {
	if vm.Freed == nil || vm.Freed.By != ledger.FreedByProof {
		return HostBoot{}, false
	}
	return HostBoot{vm.Freed.Host, vm.Freed.Boot}, true
}

// endedBeforeDeath reports whether a VM's QEMU may have ended before its host did, by the last heartbeat or report.
func endedBeforeDeath(s *ledger.State, vm *ledger.VM, in Input, dead HostBoot) bool {
	view := in.Hosts[dead.Host]
	host := s.Hosts[dead.Host]
	if host == nil || host.Boot != dead.Boot { // Nothing is known of that boot any more.
		return true
	}
	known := view.Known(host, in.Now, 0)
	return known.HadVMAtEnd(dead.Boot, vm.ID) == haven.No
}

// LockTester is a hypervisor that can test the locks of a dead host.
type LockTester struct {
	Host haven.HostID
	// StorageTrouble is set if it reports storage that hangs or fails.
	StorageTrouble bool
}

// LockTesters returns the hypervisors that can test the locks of a dead host. Those whose storage works come first,
// beginning with the preferred one.
func LockTesters(s *ledger.State, in Input, dead, preferred haven.HostID) []LockTester {
	others := slices.DeleteFunc(slices.Clone(s.HostIDs()), func(id haven.HostID) bool { return id == preferred })
	var working, troubled []LockTester
	for _, id := range append([]haven.HostID{preferred}, others...) {
		view, h := in.Hosts[id], s.Hosts[id]
		switch {
		case id == dead, h == nil, h.Role == haven.RoleWitness, !view.Connected:
		case view.HungStore == "" && len(view.StorageFaults) == 0:
			working = append(working, LockTester{Host: id})
		default:
			troubled = append(troubled, LockTester{Host: id, StorageTrouble: true})
		}
	}
	return append(working, troubled...)
}
