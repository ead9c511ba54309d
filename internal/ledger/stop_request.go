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
// waits for a start, it cancels that start; see [State.StartCancellable].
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
	case s.StartCancellable(vm):
	case vm.Phase == PhaseFreed && vm.StartRequested:
		vm.StartRequested = false // Its priority keeps it off again.
		vm.requestHost("")
		vm.Hold = haven.Hold{}
		return nil
	case s.Level >= RecordedLevel && s.WaitsForStartRequest(vm):
		return nil
	default:
		return reject("%s is being started; try again when it runs", c.VM)
	}
	s.markLeftoverDefinition(vm, vm.Owner, vm.LastHost)
	vm.Phase, vm.Desired, vm.Owner, vm.OwnerBoot = PhaseOwned, DesiredStopped, vm.LastHost, s.Hosts[vm.LastHost].Boot
	vm.Freed, vm.Hold, vm.QueuedAt = nil, haven.Hold{}, time.Time{}
	vm.Incident = ""
	vm.StartRequested = false
	vm.endOutage("", c.At)
	vm.forgetFlows()
	vm.resetAttempts()
	return nil
}

// StartCancellable reports whether a VM waits for a start, and may be recorded as stopped on its last host instead.
func (s *State) StartCancellable(vm *VM) bool {
	if vm.Phase != PhaseFreed || vm.MayRunUnseen() || vm.Revision.Outdated || s.Hosts[vm.LastHost] == nil {
		return false
	}
	// A stopped VM has its last host's definition, which must not replace one that an operator chose (P10).
	if r := vm.Revision; r.From != "" || (r.Host != "" && r.Host != vm.LastHost) {
		return false
	}
	by := vm.Freed.By
	neverRan := by == FreedByOperator || by == FreedByRefusal || by == FreedByFailure
	if vm.Incident == "" && !vm.InOutage() && neverRan {
		return true // An operator asked for the start of a stopped VM.
	}
	return s.Level >= stopWaitingLevel && s.endedOnLastHost(vm, neverRan)
}

// endedOnLastHost reports whether as much is known about a VM that has gone down as about one that went down
// during a request to shut it down: its last run was on LastHost (P1), with the recorded disks (P10). neverRan is set
// if its latest start, on whichever host, is known not to have begun.
func (s *State) endedOnLastHost(vm *VM, neverRan bool) bool {
	if vm.InAnyMigration() || vm.WentDownMigrating() {
		return false
	}
	if r := vm.Revision; r.Arrived || r.Seen.Copying || r.Superseded != "" || len(r.Unlocked) > 0 {
		return false
	}
	if in := s.Incidents[vm.Incident]; in != nil && in.Host != vm.LastHost {
		return false // It may have run on a host that failed before it reported the start.
	}
	return neverRan || vm.Owner == vm.LastHost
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
	vm.forgetFlows()
	vm.Desired, vm.Hold = DesiredStopped, haven.Hold{}
}
