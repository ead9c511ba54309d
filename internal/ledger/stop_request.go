package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// StopRequest is an operator's request to shut a VM down. It is valid in one epoch.
type StopRequest struct {
	Epoch haven.Epoch `json:"epoch"`
	At    time.Time   `json:"at"`
}

// StopRequested reports whether a VM is to stay off when its present run ends, however it ends. A VM
// that migrates may be running at the other end, so the request does not count then.
func (vm *VM) StopRequested() bool {
	return !vm.Stop.At.IsZero() && vm.Stop.Epoch == vm.Epoch && vm.Runs() && !vm.InAnyMigration()
}

// StopVM records an operator's request to shut a VM down, before its host is asked. For a VM that
// still waits after a [StartVM], it cancels that start.
type StopVM struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	By    string      `json:"by"`
	At    time.Time   `json:"at"`
}

// WithdrawStop ends the request of a given time, because its host refused it or the VM has kept running.
type WithdrawStop struct {
	VM haven.VMID `json:"vm"`
	At time.Time  `json:"at"`
}

func (StopVM) kind() string       { return "stop-vm" }
func (WithdrawStop) kind() string { return "withdraw-stop" }

func (StopVM) since() int       { return lifecycleLevel }
func (WithdrawStop) since() int { return lifecycleLevel }

func (c StopVM) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	switch {
	case vm == nil:
		return reject("VM %s is not protected", c.VM)
	case c.By == "":
		return reject("no operator is named")
	case vm.Epoch != c.Epoch || vm.InAnyMigration():
		return reject("%s has changed meanwhile; try again", c.VM)
	case vm.IsStopped():
		return nil
	case vm.Phase == PhaseOwned:
		s.notePeak(vm.Owner)
		vm.Stop = StopRequest{Epoch: vm.Epoch, At: c.At}
		vm.ShutdownAskedUntil = time.Time{}
		return nil
	case !s.StartCancellable(vm):
		return reject("%s is being started; try again when it runs", c.VM)
	}
	s.markLeftoverDefinition(vm, vm.Owner, vm.LastHost)
	vm.Phase, vm.Desired, vm.Owner, vm.OwnerBoot = PhaseOwned, DesiredStopped, vm.LastHost, s.Hosts[vm.LastHost].Boot
	vm.Freed, vm.Hold, vm.QueuedAt = nil, haven.Hold{}, time.Time{}
	vm.resetAttempts()
	return nil
}

// StartCancellable reports whether a VM waits for a start that an operator requested, and has not run
// since it was stopped.
func (s *State) StartCancellable(vm *VM) bool {
	if vm.Phase != PhaseFreed || vm.Incident != "" || vm.MayRunUnseen() || vm.Revision.Outdated || s.Hosts[vm.LastHost] == nil {
		return false
	}
	// A stopped VM has its last host's definition, which must not replace one that an operator chose (P10).
	if r := vm.Revision; r.From != "" || (r.Host != "" && r.Host != vm.LastHost) {
		return false
	}
	by := vm.Freed.By
	return !vm.InOutage() && (by == FreedByOperator || by == FreedByRefusal || by == FreedByFailure)
}

func (c WithdrawStop) apply(s *State, _ Position) error {
	if vm := s.VMs[c.VM]; vm != nil && vm.Stop.At.Equal(c.At) {
		vm.Stop = StopRequest{}
	}
	return nil
}

// completeStopRequest records that the run of a VM has ended after an operator's request to shut it down.
func (s *State) completeStopRequest(vm *VM) {
	s.keepFirmware(vm, vm.Firmware, FirmwareStopped)
	vm.Desired, vm.Hold = DesiredStopped, haven.Hold{}
}
