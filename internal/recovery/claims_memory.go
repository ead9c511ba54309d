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
	// Managed is set if the file is the VM's managed-save image.
	Managed bool
}

// saveTolerance is how far the time of a file may be from that of the save which the ledger has. The first comes from
// the storage's clock, and the second from a master's.
const saveTolerance = 5 * time.Minute

// CheckSavedMemory returns an error unless the memory that a protected VM would resume is as new as its disks (P10).
// The VM's last run must have ended with a save. A VM can be saved twice, so the file must also be newer than the
// beginning of that run. A copy of an old file can have any later time, so the time must also be that of the save.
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
	if memory.SavedAt.IsZero() {
		return errors.New("the hook could not read the file with its saved memory, so that may be older than its disks. Check the file's storage, and try again")
	}
	const layout = "2006-01-02 15:04:05 UTC"
	if began := vm.LastBegan(); memory.SavedAt.Before(began) {
		return fmt.Errorf("this memory was saved at %s, but the VM was started again at %s, so resuming it would damage its disks. To boot it instead, run: %s",
			memory.SavedAt.UTC().Format(layout), began.UTC().Format(layout), boot)
	}
	switch {
	case memory.Managed: // The answer to the claim says whether the image is from the last run.
		return nil
	case in.Hosts[memory.Host].LastInventory().Has(vm.ID) == haven.Yes:
		return InUseError{errors.New("it is already running on this host")}
	case s.ClaimOn(vm.ID).Host != "":
		return errors.New("it is not known yet whether its last start succeeded. Try again")
	case !endedWithSave(vm, in):
		return fmt.Errorf("its last run did not end with a save, so this memory is older than its disks, and resuming it would damage them. To boot it instead, run: %s", boot)
	case savedInLedger(vm) && !vm.Save.At.IsZero() && memory.SavedAt.Sub(vm.Save.At).Abs() > saveTolerance:
		return fmt.Errorf("it was last saved at %s, but this file is from %s, so it may be a copy of older memory, which would damage its disks. "+
			"Restore the original file, or a copy made with 'cp -p', and check the storage's clock. To boot it instead, run: %s",
			vm.Save.At.UTC().Format(layout), memory.SavedAt.UTC().Format(layout), boot)
	}
	return nil
}

// savedInLedger reports whether vm.Save is the end of the VM's last run.
func savedInLedger(vm *ledger.VM) bool {
	movedSinceSave := vm.IsStopped() && vm.Relocated() && vm.Save.Epoch+1 == vm.Epoch && vm.HandStart.Epoch != vm.Epoch
	return vm.Saved() || movedSinceSave
}

// endedWithSave reports whether the ledger, or the host of a VM's last run, shows that this run ended with a save.
func endedWithSave(vm *ledger.VM, in Input) bool {
	if savedInLedger(vm) {
		return true
	}
	view := in.Hosts[cmp.Or(vm.UnrecordedHost(), vm.Owner)]
	info, _ := view.CurrentInventory().Find(vm.ID)
	return info.State == haven.VMShutOff && info.Reason == "saved"
}
