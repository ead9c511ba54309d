package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// possibleTarget returns a host to which a VM may have migrated without Haven noticing, or "". The start
// guard (Haven's libvirt hook) does not check migrations. So unless the VM's last host has seen the VM
// stop, a start by hand must wait until the other hosts confirm that they do not run it, just as
// Haven's own restarts do (P1). The hosts' latest reports serve as their answers; CheckClaim explains why
// they cannot be queried.
func (m *Machine) possibleTarget(s *ledger.State, vm *ledger.VM, claimant haven.HostID) haven.HostID {
	unsure := vm.Phase == ledger.PhaseFreed || m.endUnseen(vm)
	reports := map[haven.HostID]haven.Inventory{}
	for id, view := range m.in.Hosts {
		if view.Connected {
			info, _ := view.CurrentInventory().Find(vm.ID)
			unsure = unsure || info.StateClass() == haven.ClassMoved
			reports[id] = view.CurrentInventory()
		}
	}
	if !unsure {
		return ""
	}
	answers := m.answersWith(s, vm, reports)
	if own, _ := m.lastInventory(claimant).Find(vm.ID); own.StateClass() != haven.ClassMoved {
		answers = m.inventories.skipAgentlessHosts(s, vm, answers, claimant)
	}
	for _, id := range slices.Concat(answers.unanswered, answers.pending) {
		if id != claimant {
			return id
		}
	}
	return ""
}

// answersWith is presenceOf for a dry run, in which the connected hosts have just given these replies, or none.
func (m *Machine) answersWith(s *ledger.State, vm *ledger.VM, replies map[haven.HostID]haven.Inventory) presence {
	ic := m.inventories
	for id, view := range m.in.Hosts {
		if view.Connected {
			ic.replies[id] = inventoryReply{inv: replies[id], queriedAt: m.now}
		}
	}
	ic.atOwner[vm.ID] = m.cfg.lately(m.now) // Only heartbeats newer than this time count as answers.
	return ic.presenceOf(s, vm)
}

// endUnseen reports whether the ledger has a VM running, and its owner reports neither that nor an orderly stop.
// A migration with --undefinesource leaves no trace on its source, and a restart of libvirtd erases the trace of
// any other.
func (m *Machine) endUnseen(vm *ledger.VM) bool {
	if !vm.Runs() {
		return false
	}
	view := m.in.Hosts[vm.Owner]
	info, _ := view.CurrentInventory().Find(vm.ID)
	seen := info.StateClass() == haven.ClassRuns || info.StateClass() == haven.ClassStopped
	return !seen
}
