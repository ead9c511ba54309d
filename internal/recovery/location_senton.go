package recovery

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// A VM is "sent on" if a user migrates it away from the target of one of Haven's migrations, before the ledger has
// recorded its arrival there. The target then lacks the VM, exactly as if it had never arrived. Only its list of
// departures tells the two apart; see haven.Departures.

// trackSentOn records what the target of a VM's open migration reports about it.
func (vl *vmLocator) trackSentOn(vm *ledger.VM, host haven.HostID, info haven.VMInfo, departed haven.Departures) {
	switch mig := vm.OpenMigration(); {
	case mig == nil || mig.To != host:
	case info.StateClass() == haven.ClassMoved && departed.LeftBefore(vm.ID, mig.N):
		// An earlier migration left this definition.
	case info.State == haven.VMMigrating, info.StateClass() == haven.ClassMoved:
		vl.sentOnEpoch[vm.ID] = vm.Epoch
	case info.State != "" && info.State != haven.VMUnknown: // It has stayed, has ended there, or is only arriving now.
		delete(vl.sentOnEpoch, vm.ID)
	}
}

// sentOnByTarget reports whether a VM was sent on, and was not seen on another host of the cluster since.
func (vl *vmLocator) sentOnByTarget(s *ledger.State, vm *ledger.VM) bool {
	epoch, observed := vl.sentOnEpoch[vm.ID]
	sent := (observed && epoch == vm.Epoch) || vl.targetListsSentOn(s, vm)
	if !sent || vm.Migration == nil {
		return false
	}
	seenOn := vl.likelyTarget[vm.ID]
	return seenOn == "" || seenOn == vm.Migration.To
}

// targetListsSentOn reports whether the target of a VM's unfinished migration lists a departure after its arrival.
// The list outlasts a change of master, and the target's reboot or death.
func (vl *vmLocator) targetListsSentOn(s *ledger.State, vm *ledger.VM) bool {
	mig := vm.MigrationWithoutArrival()
	if mig == nil || s.Hosts[mig.To] == nil {
		return false
	}
	answer := vl.inventories.lastAnswer(mig.To).Departed // It may be newer than the last report.
	if answer.HasArrival(vm.ID, mig.N) && answer.Has(vm.ID) {
		return true
	}
	return vl.known(s.Hosts[mig.To]).SentOn(vm.ID, mig.N)
}

func whySentOn(vm *ledger.VM) string {
	return fmt.Sprintf("it was migrated to %s and away from there, and was seen on no host of the cluster since; it may run outside", vm.Migration.To)
}
