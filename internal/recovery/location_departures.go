package recovery

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

// noteDepartures records manual migrations that a source host could no longer report, and that only its storage
// heartbeats show. It runs before the incidents in each step. Once the host is confirmed off, its VMs are freed
// for a restart, so a VM that may have migrated out of the cluster must be marked by then (P1).
func (vl *vmLocator) noteDepartures(s *ledger.State) {
	for _, id := range vl.hostIDs {
		if len(vl.in.Hosts[id].OutgoingMigrations) == 0 {
			continue
		}
		for _, vm := range vmsOn(s, s.Hosts[id]) {
			if s.IsLiveBoot(id, vm.OwnerBoot) && vm.OpenMigration() == nil && vl.heartbeatShowsDeparture(vm) {
				vl.departedAt[vm.ID] = vl.now
				vl.observeMigrating(vm, true)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(vl.departedAt)) {
		switch vm := s.VMs[id]; {
		case vl.departedAt[id].Equal(vl.now):
		case vm == nil || !vm.Migrating || vm.Phase != ledger.PhaseOwned || !s.IsLiveBoot(vm.Owner, vm.OwnerBoot) || vl.in.Hosts[vm.Owner].Connected:
			delete(vl.departedAt, id)
		case vl.stayed(vm):
			vl.observeMigrating(vm, false)
		}
	}
}

func (vl *vmLocator) observeMigrating(vm *ledger.VM, is bool) {
	if vm.Migrating != is {
		vl.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: vm.Owner, Boot: vm.OwnerBoot, Desired: vm.Desired, Migrating: is})
	}
}

// departureLags is how long heartbeats may still list a VM as departed after it has returned to the host. Listing
// the VMs, writing the heartbeat and reading it can each lag by one interval.
const departureLags = 4 * time.Second

// heartbeatShowsDeparture reports whether the VM's owner has stopped reporting, and a heartbeat that was read after its last
// report lists the VM as migrating away or already gone.
func (vl *vmLocator) heartbeatShowsDeparture(vm *ledger.VM) bool {
	view := vl.in.Hosts[vm.Owner]
	if len(view.OutgoingMigrations) == 0 || view.Boot != vm.OwnerBoot || (view.Connected && view.SuspectedFor == 0) {
		return false
	}
	since := view.LastReportAt
	if came := vl.inventories.phaseSince(vm.ID); came.After(vl.firstStep) {
		since = later(since, came.Add(departureLags))
	}
	return slices.ContainsFunc(view.OutgoingMigrations, func(d HeartbeatDepartures) bool { return d.VMs.Has(vm.ID) && d.Read.After(since) })
}

// stayed reports whether the owner lists a VM in a heartbeat that is newer than any that listed it
// as leaving. Its migration then failed, and it must be restarted if the host dies (P7).
func (vl *vmLocator) stayed(vm *ledger.VM) bool {
	b := vl.in.Hosts[vm.Owner].Heartbeat
	return b.Complete && !b.MayDepart && b.Boot == vm.OwnerBoot && b.Since.After(vl.departedAt[vm.ID]) && slices.Contains(b.VMs, vm.ID)
}
