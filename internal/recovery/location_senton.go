package recovery

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// A VM is "sent on" if a user migrates it away from the target of one of Haven's migrations, before the ledger has
// recorded its arrival there. The target then lacks the VM, exactly as if it had never arrived.

// trackSentOn records what the target of a VM's open migration reports about it.
func (vl *vmLocator) trackSentOn(vm *ledger.VM, host haven.HostID, info haven.VMInfo) {
	switch mig := vm.OpenMigration(); {
	case mig == nil || mig.To != host:
	case info.State == haven.VMMigrating, info.Standing() == haven.StandingMoved:
		vl.sentOnEpoch[vm.ID] = vm.Epoch
	case info.State != "" && info.State != haven.VMUnknown: // It has stayed, has ended there, or is only arriving now.
		delete(vl.sentOnEpoch, vm.ID)
	}
}

// sentOnByTarget reports whether a VM was sent on, and was not seen on another host of the cluster since.
func (vl *vmLocator) sentOnByTarget(vm *ledger.VM) bool {
	if epoch, sent := vl.sentOnEpoch[vm.ID]; !sent || epoch != vm.Epoch || vm.Migration == nil {
		return false
	}
	seenOn := vl.likelyTarget[vm.ID]
	return seenOn == "" || seenOn == vm.Migration.To
}

func whySentOn(vm *ledger.VM) string {
	return fmt.Sprintf("it was migrated to %s and away from there, and was seen on no host of the cluster since; it may run outside", vm.Migration.To)
}
