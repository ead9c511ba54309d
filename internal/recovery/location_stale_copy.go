package recovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// clearInterrupted forgets an interrupted migration once the owner reports another state.
func (vl *vmLocator) clearInterrupted(id haven.VMID, class haven.StateClass) {
	if class != haven.ClassMoving {
		delete(vl.pausedSince, id)
		if class != haven.ClassUnknown {
			delete(vl.staleEpoch, id)
		}
	}
}

// interruptedHold returns the hold of a VM that somebody migrated by hand, and that has neither
// left nor resumed. A migration in progress has none.
func (vl *vmLocator) interruptedHold(s *ledger.State, vm *ledger.VM, info haven.VMInfo) haven.Hold {
	halved := info.Reason == "postcopy-failed"
	arriving := vl.migratingFromOtherHost(s, vm) && !vl.seenAsStale(vm) // No migration can target a stale copy.
	if !halved && (info.State == haven.VMMigrating || arriving) {
		delete(vl.pausedSince, vm.ID)
		delete(vl.staleEpoch, vm.ID)
		return haven.Hold{}
	}
	if vl.otherRunningHost(vm) != "" {
		vl.staleEpoch[vm.ID] = vm.Epoch
		delete(vl.ranOn, vm.ID)
	}
	if vl.pausedSince[vm.ID].IsZero() {
		vl.pausedSince[vm.ID] = vl.now
	}
	misleads := vm.Hold.Reason == haven.HoldPaused && vl.seenAsStale(vm) // That hold advises a resume, so it must be replaced at once (P1).
	if left := vl.cfg.UnknownAfter - vl.now.Sub(vl.pausedSince[vm.ID]); left > 0 && !misleads {
		vl.wake(left)
		if vm.Hold.Reason == haven.HoldPaused || vm.Hold.Reason == haven.HoldRest {
			return vm.Hold // Keep the hold that an earlier master set.
		}
		return haven.Hold{}
	}
	switch at := vl.otherRunningHost(vm); {
	case halved:
		return haven.Hold{Reason: haven.HoldPaused, Detail: "its post-copy migration was interrupted, and each host has part of its memory. Stop neither copy; continue with 'virsh migrate --postcopy-resume'"}
	case at != "" || vl.hasStaleCopy(vm):
		return staleCopyHold(vm, at)
	}
	return haven.Hold{Reason: haven.HoldPaused, Detail: fmt.Sprintf("its migration was interrupted and left it paused. "+
		"If it may have run on the target, even briefly, a resume would damage its disks, so run 'havend --destroy-copy %s'. "+
		"Otherwise run: virsh resume %[1]s", vmArgument(vm.Name))}
}

// destroyedPausedCopy reports whether the owner's report of an inactive VM shows the end of a copy that a migration by
// hand had left paused. The VM may have continued on the target unseen, so that is no stop of the VM (P7).
func (vl *vmLocator) destroyedPausedCopy(vm *ledger.VM, own haven.VMInfo) bool {
	leftPaused := vm.Hold.Reason == haven.HoldPaused || !vl.pausedSince[vm.ID].IsZero()
	return vm.MigratesByHand() && leftPaused && own.Reason == "destroyed"
}

// trackRunElsewhere looks for a migrating VM whose owner cannot report its state. If the VM runs
// elsewhere, whatever the owner has is a stale copy, and any advice to resume it must be withdrawn
// at once (P1). That lasts until the VM migrates again, possibly back to its owner; see trackVisit.
func (vl *vmLocator) trackRunElsewhere(vm *ledger.VM) {
	if !vm.Migrating {
		return
	}
	at := vl.otherRunningHost(vm)
	if info, _ := vl.currentInventory(at).Find(vm.ID); at == "" || strings.HasPrefix(info.Reason, "postcopy") {
		return // In post-copy it runs there and needs the memory that its owner has.
	}
	if !vl.seenAsStale(vm) || vl.ranOn[vm.ID] != "" {
		vl.staleEpoch[vm.ID], vl.ranOn[vm.ID] = vm.Epoch, at
	}
	if vm.Hold.Reason == haven.HoldPaused {
		vl.holdVM(vm, staleCopyHold(vm, at))
	}
}

// hasStaleCopy reports whether a VM continued on another host and left a paused copy on its owner. That stays true
// when the VM no longer runs anywhere: resuming the copy would corrupt the disks (P1), and destroying it does not
// mean that the user stopped the VM (P7). HoldMigrating counts too, because followMove replaces the stale copy's
// hold with it while searching for the VM.
func (vl *vmLocator) hasStaleCopy(vm *ledger.VM) bool {
	return vm.Migrating && (vl.seenAsStale(vm) || vm.Hold.Reason == haven.HoldMigrating)
}

// seenAsStale reports whether a master saw a VM run elsewhere while its owner had it paused. The
// hold shows what an earlier master saw.
func (vl *vmLocator) seenAsStale(vm *ledger.VM) bool {
	epoch, seen := vl.staleEpoch[vm.ID]
	return (seen && epoch == vm.Epoch) || vm.Hold.Reason == haven.HoldRest || isLegacyStaleCopyHold(vm.Hold)
}

// migratingFromOtherHost reports whether a host other than the owner is migrating a VM. A silent host may still
// do what it reported last, but a boot that has ended does not.
func (vl *vmLocator) migratingFromOtherHost(s *ledger.State, vm *ledger.VM) bool {
	return slices.ContainsFunc(vl.hostIDs, func(id haven.HostID) bool {
		inv := vl.lastInventory(id)
		info, _ := inv.Find(vm.ID)
		return id != vm.Owner && info.State == haven.VMMigrating && s.IsLiveBoot(id, inv.Boot)
	})
}

// staleCopyHold returns the hold of a VM that continued on another host and left a paused copy on its owner. at is
// the host that runs the VM now, or "" if none is known to.
func staleCopyHold(vm *ledger.VM, at haven.HostID) haven.Hold {
	where := "it continued on another host, and is no longer seen there"
	if at != "" {
		where = "it runs on " + string(at)
	}
	return haven.Hold{Reason: haven.HoldRest, Detail: fmt.Sprintf("%s; the paused copy on %s is stale: never resume it", where, vm.Owner)}
}

// stateUnknown reports whether a host may have a VM and does not know its state.
func stateUnknown(inv haven.Inventory, id haven.VMID) bool {
	info, _ := inv.Find(id)
	return inv.Has(id) != haven.No && info.StateClass() == haven.ClassUnknown
}
