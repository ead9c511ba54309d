package ledger

import "github.com/haven-ha/haven"

// passengerLevel is the level with which [VM.Passenger] came.
const passengerLevel = 2

// TakesPassengers says whether the level in force has passengers. Below it the mark would be
// left out of a command, and the VM be protected.
func (s *State) TakesPassengers() bool { return s.Level >= passengerLevel }

// NeverOrdered says whether no order will end the migration of a VM that has lost its owner, so
// that the target's confirmation may. Versions without passengers refuse that.
func (s *State) NeverOrdered(vm *VM) bool {
	return vm.Phase == PhaseFreed && s.TakesPassengers() && (vm.Passenger || s.OptedOut(vm.ID))
}

// CountProtected counts the VMs of the ledger that are no passengers.
func (s *State) CountProtected() (n int) {
	for _, vm := range s.VMs {
		if !vm.Passenger {
			n++
		}
	}
	return n
}

// Runs says whether a VM has an owner, and its user has not stopped it.
func (vm *VM) Runs() bool { return vm.Phase == PhaseOwned && vm.Desired == DesiredRunning }

// Underway says whether a VM's record is needed to find out at which end of a migration it is.
// Nobody asks that of a passenger that was migrated by hand while its host died.
func (vm *VM) Underway() bool {
	if vm.Passenger && vm.Phase == PhaseFreed {
		return vm.Moving() != nil
	}
	return vm.OnTheMove() && !vm.MayBeOutside()
}

// ofPassenger leaves of a policy where the VM may run: nothing starts, stops or remediates it (P4).
func ofPassenger(p haven.Policy) haven.Policy {
	p.Priority, p.Isolation = haven.PriorityOff, haven.IsolationLeave
	p.IOError, p.Heartbeat = haven.IOErrorReport, haven.HeartbeatOff
	return p
}
