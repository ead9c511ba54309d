package ledger

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// PendingRestore is a restored state that is not yet in the files of the VM's host.
type PendingRestore struct {
	N int `json:"n"`
	// Problem is why the host could not write it.
	Problem string `json:"problem,omitempty"`
}

// RestoresFirmware reports whether the VM's copy must replace the files on its last host.
func (vm *VM) RestoresFirmware() bool { return vm.FirmwareHistory.Restore.N != 0 }

// AwaitsFirmwareOn reports whether a host should write the restored state now. A VM that waits for
// a start gets it with its order instead.
func (vm *VM) AwaitsFirmwareOn(host haven.HostID) bool {
	return vm.RestoresFirmware() && vm.LastHost == host && vm.Phase == PhaseOwned
}

// RestoreFirmware makes an earlier state the current copy of a VM that is down, and pins the copy
// that it replaces.
type RestoreFirmware struct {
	VM haven.VMID `json:"vm"`
	N  int        `json:"n"`
	// Digest is that of the state under the primary key.
	Digest string `json:"digest"`
}

// ReportFirmwareRestore records that a VM's last host has written a restored state, or could not.
type ReportFirmwareRestore struct {
	VM      haven.VMID   `json:"vm"`
	Host    haven.HostID `json:"host"`
	N       int          `json:"n"`
	Problem string       `json:"problem,omitempty"`
}

// DiscardFirmware deletes an earlier state.
type DiscardFirmware struct {
	VM haven.VMID `json:"vm"`
	N  int        `json:"n"`
}

// ResealFirmware replaces a copy by the same state under another key. It finds the copy by its
// Checksum, because a save may have moved it into the history meanwhile.
type ResealFirmware struct {
	VM       haven.VMID   `json:"vm"`
	Checksum string       `json:"checksum"`
	Copy     FirmwareCopy `json:"copy"`
}

// Checksum identifies the encrypted data.
func (f FirmwareCopy) Checksum() string { return fmt.Sprintf("%x", sha256.Sum256(f.Data)) }

func (RestoreFirmware) kind() string       { return "restore-firmware" }
func (ReportFirmwareRestore) kind() string { return "report-firmware-restore" }
func (DiscardFirmware) kind() string       { return "discard-firmware" }
func (ResealFirmware) kind() string        { return "reseal-firmware" }

func (RestoreFirmware) since() int       { return firmwareHistoryLevel }
func (ReportFirmwareRestore) since() int { return firmwareHistoryLevel }
func (DiscardFirmware) since() int       { return firmwareHistoryLevel }
func (ResealFirmware) since() int        { return firmwareHistoryLevel }

func (c RestoreFirmware) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil {
		return reject("VM %s is not protected", c.VM)
	}
	earlier, found := vm.FirmwareHistory.Find(c.N)
	switch {
	case !found || c.Digest == "" || len(c.Digest) > maxFirmwareName:
		return reject("VM %s has no firmware state %d", c.VM, c.N)
	case !vm.Facts.Needs.FirmwareState:
		return reject("VM %s has neither UEFI variables nor a TPM; add them to its definition first", c.VM)
	case (vm.Phase != PhaseFreed && vm.Desired != DesiredStopped) || vm.InAnyMigration():
		return reject("VM %s is running or starting; shut it down first", c.VM)
	}
	h := vm.FirmwareHistory.withCopy(vm.Firmware, FirmwareRestored, vm.LastHost)
	h.States, h.Restore = slices.Clone(h.States), PendingRestore{N: c.N}
	for i := range h.States {
		h.States[i].Unresolved = false
	}
	earlier.Copy.Digest = c.Digest
	if !s.setFirmware(vm, earlier.Copy, h) {
		return reject("the ledger has no room to keep the present firmware state of VM %s; delete an earlier state of any VM with 'haven vm firmware discard'", c.VM)
	}
	vm.FirmwareLossAccepted = false
	return nil
}

func (c ReportFirmwareRestore) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	switch {
	case vm == nil || !vm.AwaitsFirmwareOn(c.Host) || vm.FirmwareHistory.Restore.N != c.N:
		return reject("VM %s does not wait for firmware state %d on %s", c.VM, c.N, c.Host)
	case len(c.Problem) > MaxFirmwareProblem:
		return reject("the report on the firmware state of VM %s is too large", c.VM)
	case c.Problem == "":
		vm.FirmwareHistory.Restore = PendingRestore{}
	default:
		vm.FirmwareHistory.Restore.Problem = c.Problem
	}
	return nil
}

func (c DiscardFirmware) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil {
		return reject("VM %s is not protected", c.VM)
	}
	h := &vm.FirmwareHistory
	h.States = slices.DeleteFunc(slices.Clone(h.States), func(e EarlierFirmware) bool { return e.N == c.N })
	return nil
}

func (c ResealFirmware) apply(s *State, _ Position) error {
	vm := s.RecordOf(c.VM)
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case !c.Copy.Current() || len(c.Copy.Data) == 0 || c.Copy.tooLarge():
		return reject("firmware state of VM %s is empty or too large", c.VM)
	}
	reseal := func(f *FirmwareCopy) {
		if f.Checksum() != c.Checksum {
			return
		}
		if f.KeyID, f.Data = c.Copy.KeyID, c.Copy.Data; f.Current() {
			f.Digest = c.Copy.Digest
		}
	}
	reseal(&vm.Firmware)
	h := &vm.FirmwareHistory
	h.States = slices.Clone(h.States)
	for i := range h.States {
		reseal(&h.States[i].Copy)
	}
	return nil
}
