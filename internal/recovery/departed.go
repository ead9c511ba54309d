package recovery

import (
	"slices"

	"github.com/haven-ha/haven/internal/ledger"
)

// noteDepartures records the migrations by hand of which only the beats of their source
// tell. It comes before all else in a step: once the host is proved dead, its VMs are free,
// and one that may have arrived outside the cluster must be known by then (P1).
func (m *Machine) noteDepartures(s *ledger.State) {
	for _, id := range m.hostIDs {
		if len(m.in.Hosts[id].Departed) == 0 {
			continue
		}
		for _, vm := range runsAt(s, s.Hosts[id]) {
			if s.Boots(id, vm.OwnerBoot) && !vm.OnTheMove() && m.departed(vm) {
				m.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: id, Boot: vm.OwnerBoot, Desired: vm.Desired, Migrating: true})
			}
		}
	}
}

// departed says whether a VM's owner, which does not report, has told in a beat since that
// the VM is leaving or has left.
func (m *Machine) departed(vm *ledger.VM) bool {
	view := m.in.Hosts[vm.Owner]
	return !view.Connected && view.Boot == vm.OwnerBoot && slices.ContainsFunc(view.Departed, func(d Departed) bool {
		return d.VMs.Has(vm.ID) && d.Read.After(m.there[vm.ID])
	})
}
