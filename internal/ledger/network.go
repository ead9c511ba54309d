package ledger

import "fmt"

// NetworkLevel is the level from which the ledger has each VM's networks in full, the policy field
// network_lost, and migrations with the cause MoveNetwork.
const NetworkLevel = 4

// MoveNetwork takes a VM away from a host that has lost one of the VM's networks.
const MoveNetwork MoveCause = "network-lost"

const networkLostField = "network_lost"

// noteNetworkMove records the host that a VM has just left because of a lost network.
func (s *State) noteNetworkMove(vm *VM) {
	if m := vm.Moving(); m != nil && m.Errand.Cause == MoveNetwork && s.Level >= NetworkLevel {
		vm.LostNetwork = &Departure{Host: m.From, At: m.BegunAt}
	}
}

// auditNetworkMove adds the VM's migration, which is ending, to the audit log if a lost network caused it.
func (s *State) auditNetworkMove(vm *VM, outcome Outcome, detail string) {
	if m := vm.Moving(); m != nil && m.Errand.Cause == MoveNetwork && s.Level >= NetworkLevel {
		s.addAudit(Act{
			By: "network_lost policy of " + vm.Name, Via: "policy", At: m.BegunAt, Host: m.To, Reason: m.Errand.Reason,
			What: fmt.Sprintf("migrate from %s to %s", m.From, m.To), Outcome: outcome, Detail: detail,
		})
	}
}
