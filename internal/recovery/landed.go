package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// checkTarget looks for a freed VM on its migration's target, which alone can know because the
// source is dead. It reports whether the VM must be left alone for now.
func (mg *migrator) checkTarget(s *ledger.State, vm *ledger.VM) bool {
	mig := vm.Moving()
	if mig == nil || !s.Boots(mig.To, mig.ToBoot) {
		return false
	}
	since := later(mg.inventories.phaseSince(vm.ID), mg.progressOf(vm).landDoneAt)
	to := mg.queryEnd(s, vm.ID, mig.To, mig.ToBoot, since)
	switch {
	case to.runs() && (!to.copied() || mg.progressOf(vm).ran):
		mg.propose(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.To, Boot: mig.ToBoot, At: mg.now})
		mg.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, About: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s arrived on %s before its host died", vm.Name, mig.To)})
		mg.wake(time.Millisecond)
		return true
	case to.known && to.has == haven.No:
		return false
	case to.copied():
		// Without its source's word the copy may be older than the disks.
		seen := mg.progressOf(vm)
		mg.resolveCopy(vm, seen, !seen.arrived)
	case mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its host died while it moved to %s, which does not say whether it has it", mig.To)})
	}
	mg.wake(moveEvery)
	return true
}
