package ledger

import "github.com/haven-ha/haven"

// A passenger is an unprotected VM that the ledger tracks while planned work migrates it or shuts it down.

// canTrackUnprotected reports whether the ledger's level can track unprotected VMs. At a lower level the
// flag would be omitted from the command, and the VM would become protected.
func (s *State) canTrackUnprotected() bool { return s.Level >= trackUnprotectedLevel }

// NeverOrdered reports whether a freed VM is unprotected, and no operator has asked for a start order. The
// target's confirmation may then end its migration. Versions below trackUnprotectedLevel reject that.
func (s *State) NeverOrdered(vm *VM) bool {
	unprotected := vm.Unprotected || s.OptedOut(vm.ID)
	return vm.Phase == PhaseFreed && s.canTrackUnprotected() && unprotected && !vm.StartRequested
}

// CountProtected returns the number of protected VMs.
func (s *State) CountProtected() (n int) {
	for _, vm := range s.VMs {
		if !vm.Unprotected {
			n++
		}
	}
	return n
}

// Runs reports whether a VM has an owner and its user has not stopped it.
func (vm *VM) Runs() bool { return vm.Phase == PhaseOwned && vm.Desired == DesiredRunning }

// RunsOrStarts reports whether a VM has an owner or a start order, and its user has not stopped it.
func (vm *VM) RunsOrStarts() bool { return vm.Phase != PhaseFreed && vm.Desired == DesiredRunning }

// MigrationUnresolved reports whether a VM's record is still needed to find out whether the source or the target
// of a migration has it. It is not needed for an unprotected VM whose host died during a migration by
// hand.
func (vm *VM) MigrationUnresolved() bool {
	switch {
	case vm.OpenMigration() != nil:
		return true
	case vm.Unprotected && vm.Phase == PhaseFreed:
		return false
	}
	return vm.InAnyMigration() && !vm.MayRunOutsideCluster()
}

// unprotectedPolicy keeps the placement rules of a policy, and turns off everything that would start,
// stop or remediate the VM (P4).
func unprotectedPolicy(p haven.Policy) haven.Policy {
	p.Priority, p.Isolation = haven.PriorityOff, haven.IsolationLeave
	p.IOError, p.Heartbeat = haven.IOErrorReport, haven.HeartbeatOff
	return p
}
