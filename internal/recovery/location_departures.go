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
		k := vl.known(s.Hosts[id])
		if !k.HasDepartures() {
			continue
		}
		vms := vmsOn(s, s.Hosts[id])
		// If even the oldest departure of a protected VM is news, earlier ones may have been evicted unread.
		overflowed := slices.ContainsFunc(vms, func(vm *ledger.VM) bool {
			return !vm.InAnyMigration() && vl.heartbeatShowsDeparture(s, vm) && k.MayHaveEvictedBefore(s, vm.ID)
		})
		for _, vm := range vms {
			if !s.IsLiveBoot(id, vm.OwnerBoot) || vm.OpenMigration() != nil {
				continue
			}
			mayBeEvicted := overflowed && k.MayHaveLost(vm.OwnerBoot, vm.ID)
			if mayBeEvicted || vl.heartbeatShowsDeparture(s, vm) {
				vl.departedAt[vm.ID] = vl.now
				vl.observeMigrating(vm, true)
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(vl.departedAt)) {
		switch vm := s.VMs[id]; {
		case vl.departedAt[id].Equal(vl.now):
		case vm == nil || !vm.Migrating || vm.Phase != ledger.PhaseOwned: // The migration is settled.
			delete(vl.departedAt, id)
		case !s.IsLiveBoot(vm.Owner, vm.OwnerBoot) || vl.in.Hosts[vm.Owner].Connected: // A proof or a report settles it.
			delete(vl.departedAt, id)
		case vl.known(s.Hosts[vm.Owner]).KeptVM(vm.OwnerBoot, id, vl.departedAt[id]):
			// The migration failed, so the VM must be restarted if the host dies (P7).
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
func (vl *vmLocator) heartbeatShowsDeparture(s *ledger.State, vm *ledger.VM) bool {
	k := vl.known(s.Hosts[vm.Owner])
	if !k.HasDepartures() || k.Boot != vm.OwnerBoot {
		return false
	}
	if k.Connected && vl.in.Hosts[vm.Owner].SuspectedFor == 0 {
		return false // Its reports are newer.
	}
	var since time.Time
	if came := vl.inventories.phaseSince(vm.ID); came.After(vl.firstStep) {
		since = came.Add(departureLags)
	}
	return k.MayHaveSentAway(vm.ID, since)
}
