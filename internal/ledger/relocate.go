package ledger

import (
	"cmp"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// RelocateVM gives a stopped VM to another host. That host already has its definition, its firmware
// state and its snapshot metadata, and counts as its last host from now on.
type RelocateVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	// DefinitionSHA and FirmwareDigest identify what the host was given.
	DefinitionSHA  string           `json:"definition_sha"`
	FirmwareDigest string           `json:"firmware_digest,omitempty"`
	To             haven.HostID     `json:"to"`
	ToBoot         haven.BootID     `json:"to_boot"`
	Request        MigrationRequest `json:"errand"`
	At             time.Time        `json:"at"`
}

func (RelocateVM) kind() string { return "relocate-vm" }
func (RelocateVM) since() int   { return lifecycleLevel }

// IsStopped reports whether a VM is off because its user wants that. vm may be nil.
func (vm *VM) IsStopped() bool {
	return vm != nil && vm.Phase == PhaseOwned && vm.Desired == DesiredStopped
}

// Relocated reports whether a VM was moved while it was stopped, and has not run since.
func (vm *VM) Relocated() bool {
	return vm.IsStopped() && vm.RelocatedIn != 0 && vm.RelocatedIn == vm.Epoch
}

func (c RelocateVM) apply(s *State, _ Position) error {
	vm := cmp.Or(s.Stranded(c.VM), s.VMs[c.VM])
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case vm.RelocatedIn == c.Epoch+1 && vm.Owner == c.To:
		return nil // a command may be in the log twice
	case !vm.IsStopped() || vm.InAnyMigration() || s.ClaimOn(c.VM).Host != "":
		return reject("%s was started meanwhile", c.VM)
	case vm.Epoch != c.Epoch || vm.Definition.SHA != c.DefinitionSHA || vm.Firmware.Digest != c.FirmwareDigest:
		return reject("%s has changed meanwhile; try again", c.VM)
	case vm.Revision.BlocksStart():
		return reject("the definition of VM %s is outdated", vm.ID)
	}
	if err := s.checkTarget(c.To, c.ToBoot); err != nil {
		return err
	}
	s.track(vm)
	record := &Migration{
		From: vm.Owner, FromBoot: vm.OwnerBoot, To: c.To, ToBoot: c.ToBoot, Request: c.Request,
		BegunAt: c.Request.Since, EndedAt: c.At, Result: MoveDone, Detail: "it was moved while it was shut off",
	}
	if vm.Migration != nil {
		record.N = vm.Migration.N
	}
	vm.Migration, vm.MoveRequest, vm.ReturnTo, vm.DisplacedFrom = record, nil, nil, nil
	s.markLeftoverDefinition(vm, vm.Owner, c.To)
	s.firmwareAtOrderedStart(vm, c.To)
	s.setLastHost(vm, c.To)
	vm.Owner, vm.OwnerBoot, vm.Epoch, vm.RelocatedIn = c.To, c.ToBoot, c.Epoch+1, c.Epoch+1
	s.resetRevisionOnArrival(vm, vm.Definition.SHA)
	return nil
}

func (c RelocateVM) events(s *State) []Event {
	vm := s.RecordOf(c.VM)
	if vm == nil || vm.Epoch != c.Epoch {
		return nil
	}
	return singleEvent(Event{Kind: "vm-moved", At: c.At, Host: c.To, VM: c.VM, Text: fmt.Sprintf("%s was moved from %s to %s, and stays shut off", vm.Name, vm.Owner, c.To)})
}
