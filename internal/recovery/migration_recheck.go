package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// checkFreshFor is how long after its check a migration may begin.
	checkFreshFor = 8 * time.Second
	// obstaclesEvery is how often a VM that waits is checked again, if the last check found something.
	obstaclesEvery = 15 * time.Second
	// checksAtOnce limits the concurrent checks, so that they do not time out while queued on the source host.
	checksAtOnce = 8
)

// endedCheck is a CheckMigration that has ended, with or without a result.
type endedCheck struct {
	at         time.Time
	from       haven.HostID
	definition string
}

// checkDone records that a VM was checked. The migration is attempted even if the check gave no result, because
// its source and target still verify the disks and the CPU.
func (mg *migrator) checkDone(s *ledger.State, act CheckMigration) {
	delete(mg.checking, act.VM)
	if vm := s.VMs[act.VM]; vm != nil {
		mg.checked[vm.ID] = endedCheck{mg.now, vm.Owner, mg.reportedDefinition(vm)}
	}
}

func (mg *migrator) reportedDefinition(vm *ledger.VM) string {
	info, _ := mg.in.Hosts[vm.Owner].LastInventory().Find(vm.ID)
	return info.DefinitionSHA
}

// checkedWithin reports whether a VM was checked on its host lately, and otherwise requests a check.
func (mg *migrator) checkedWithin(vm *ledger.VM, age time.Duration) bool {
	if last := mg.checked[vm.ID]; last.from == vm.Owner && last.definition == mg.reportedDefinition(vm) && mg.now.Sub(last.at) < age {
		return true
	}
	if len(mg.checking) < checksAtOnce && mg.begin(CheckMigration{vm.ID}) {
		mg.checking[vm.ID] = true
	}
	return false
}

// checkedWithGroup reports whether a VM and those that must migrate with it have fresh checks, and
// requests those that are missing.
func (mg *migrator) checkedWithGroup(s *ledger.State, vm *ledger.VM, all []pendingMove) bool {
	fresh := mg.checkedWithin(vm, checkFreshFor)
	together := func(g vmrestart.PlanGroup) bool { return g.Strict && !g.Apart && slices.Contains(groupsOf(s, vm), g) }
	for _, other := range all {
		if slices.ContainsFunc(groupsOf(s, other.vm), together) && !mg.checkedWithin(other.vm, checkFreshFor) {
			fresh = false
		}
	}
	return fresh
}

// obstaclesConfirmed reports whether the reason for a VM's wait may be recorded. An obstacle that was found before
// the request may have been fixed, so the check is repeated first, and then periodically.
func (mg *migrator) obstaclesConfirmed(s *ledger.State, l pendingMove) bool {
	if len(checkedObstacles(s, mg.in, l)) == 0 {
		return true
	}
	return mg.checkedWithin(l.vm, obstaclesEvery) || mg.recentlyBlocked(l.vm.ID)
}

// waitedForFix reports whether the migration requested by e has waited for over five minutes because the VM's
// check rules out every target.
func (mg *migrator) waitedForFix(vm *ledger.VM, e ledger.MigrationRequest) bool {
	const patience = 5 * time.Minute
	last := vm.Migration
	if last == nil || !last.Request.Same(e) {
		return false
	}
	return last.WaitReason == WaitsForFix && mg.now.Sub(last.BegunAt) > patience
}
