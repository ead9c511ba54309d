package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// SavedMemory describes the memory that a VM is about to resume on a host.
type SavedMemory struct {
	VM   haven.VMID
	Host haven.HostID
	// SavedAt is the modification time of its file, or zero if that is unknown.
	SavedAt time.Time
	// Managed is set if the host has a managed-save image of the VM.
	Managed bool
}

// CheckSavedMemory returns an error if a protected VM would resume memory that is older than its disks (P10).
// The VM's last run must have ended with a save, and the file must be newer than the beginning of that run. Neither
// test is enough alone: a VM can be saved twice, and a copy of an old file has a new time.
//
// The file's time comes from the storage's clock. Comparing it with the beginning of the run, and not with its end,
// tolerates a clock that is behind by as much as the run has lasted.
func CheckSavedMemory(s *ledger.State, in Input, cfg Config, memory SavedMemory) error {
	vm := s.VMs[memory.VM]
	if vm == nil || vm.Unprotected {
		return nil
	}
	if err := dryRun(s, in, cfg).checkNotElsewhere(s, ledger.Claim{VM: vm.ID, Name: vm.Name, Host: memory.Host}); err != nil {
		return err
	}
	boot := "virsh start " + vmArgument(vm.Name)
	if memory.Managed {
		boot += " --force-boot"
	}
	if began := vm.LastBegan(); !memory.SavedAt.IsZero() && memory.SavedAt.Before(began) {
		const layout = "2006-01-02 15:04:05 UTC"
		return fmt.Errorf("this memory was saved at %s, but the VM was started again at %s, so resuming it would damage its disks. To boot it instead, run: %s",
			memory.SavedAt.UTC().Format(layout), began.UTC().Format(layout), boot)
	}
	switch {
	case memory.Managed: // The answer to the claim says whether the image is from the last run.
		return nil
	case in.Hosts[memory.Host].Inventory.Has(vm.ID) == haven.Yes:
		return InUseError{errors.New("it is already running on this host")}
	case s.ClaimOn(vm.ID).Host != "":
		return errors.New("it is not known yet whether its last start succeeded. Try again")
	case !endedWithSave(vm, in):
		return fmt.Errorf("its last run did not end with a save, so this memory is older than its disks, and resuming it would damage them. To boot it instead, run: %s", boot)
	}
	return nil
}

// endedWithSave reports whether the ledger, or the host of a VM's last run, shows that this run ended with a save.
func endedWithSave(vm *ledger.VM, in Input) bool {
	movedSinceSave := vm.IsStopped() && vm.Relocated() && vm.Save.Epoch+1 == vm.Epoch && vm.HandStart.Epoch != vm.Epoch
	if vm.Saved() || movedSinceSave {
		return true
	}
	view := in.Hosts[cmp.Or(vm.UnrecordedHost(), vm.Owner)]
	info, _ := view.Inventory.Find(vm.ID)
	return view.Connected && info.State == haven.VMShutOff && info.Reason == "saved"
}
