package ledger

import "github.com/haven-ha/haven/internal/plain/audit"

// MoveNetwork takes a VM away from a host that has lost one of the VM's networks, or that cuts its guest off.
const MoveNetwork MoveCause = "network-lost"

const networkLostField = "network_lost"

// noteNetworkMove records the host that a VM has just left because of a lost network.
func (s *State) noteNetworkMove(vm *VM) {
	if m := vm.OpenMigration(); m != nil && m.Request.Cause == MoveNetwork && s.Level >= networkLevel {
		vm.LostNetwork = &Departure{Host: m.From, At: m.BegunAt}
	}
}

// auditNetworkMove adds the VM's migration, which is ending, to the audit log if a lost network caused it.
func (s *State) auditNetworkMove(vm *VM, outcome Outcome, detail string) {
	if m := vm.OpenMigration(); m != nil && m.Request.Cause == MoveNetwork && s.Level >= networkLevel {
		s.auditMigration(vm, audit.NetworkLost, outcome, detail)
	}
}
