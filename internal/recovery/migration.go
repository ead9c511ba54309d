package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// migrator begins the live migrations that operators, maintenance, host shutdowns, failing
// parts and failback ask for, and follows each to its end.
type migrator struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	placement   *placer
	responses   *responder
	failbacks   *failbackPlanner
	// shuttingDown reports whether a VM's guest was asked to shut down. It must not migrate then.
	shuttingDown func(*ledger.VM) bool

	progress     map[haven.VMID]*migrationProgress
	checking     map[haven.VMID]bool
	checked      map[haven.VMID]endedCheck
	lastBlocked  map[haven.VMID]time.Time // when a VM was last found unable to migrate
	lastDeferred map[haven.VMID]time.Time // when the reason was last written to the ledger
}

func newMigrator(
	sc *stepContext, inventories *inventoryCache, locations *vmLocator,
	placement *placer, responses *responder, shuttingDown func(*ledger.VM) bool,
) *migrator {
	return &migrator{
		stepContext:  sc,
		inventories:  inventories,
		locations:    locations,
		placement:    placement,
		responses:    responses,
		failbacks:    newFailbackPlanner(sc),
		shuttingDown: shuttingDown,
		progress:     map[haven.VMID]*migrationProgress{},
		checking:     map[haven.VMID]bool{},
		checked:      map[haven.VMID]endedCheck{},
		lastBlocked:  map[haven.VMID]time.Time{},
		lastDeferred: map[haven.VMID]time.Time{},
	}
}

// Move asks the source of a migration to start it, cancel it, or report its progress.
type Move struct {
	VM       haven.VMID
	Epoch    haven.Epoch
	N        int
	From, To haven.HostID
	Cancel   string // the reason to cancel it, or empty to continue
}

// Key allows one migration request per VM at a time.
func (a Move) Key() string { return "move/" + string(a.VM) }

// FinishMigration asks a host to resume the paused copy of a VM that a migration left there or, with Discard, to
// destroy that copy.
type FinishMigration struct {
	VM      haven.VMID
	N       int
	Host    haven.HostID
	Boot    haven.BootID
	Discard bool
}

// Key allows one request per VM and host at a time.
func (a FinishMigration) Key() string { return "land/" + string(a.VM) + "/" + string(a.Host) }

// Bounds of migrations.
const (
	moveTries     = 3 // attempts for one request
	moveEvery     = time.Second
	movePause     = 10 * time.Second // delay after a failure, multiplied by the attempts so far
	deferredEvery = 30 * time.Second // minimum time between two records of why a VM waits
	blockedFor    = 2 * time.Second  // how long a VM counts as blocked; it is checked every second
)

// migrationProgress is what this master knows of a VM's latest migration, whose number in the ledger is n.
type migrationProgress struct {
	n     int
	since time.Time // when this master first saw it

	// The Move requests to the source host, and its answers.
	askedAt    time.Time
	answeredAt time.Time
	overAt     time.Time // when it reported that the job is over; zero until then
	arrived    bool      // it handed the VM over completely
	detail     string

	// The FinishMigration requests, which resume or discard a paused copy.
	finishFirstAt time.Time
	finishAskedAt time.Time
	finishDoneAt  time.Time // inventories from before this are outdated
	finishError   string
	notResumedAt  time.Time // when the target's copy was last known not to have run
	retriedAt     time.Time // when the source was last asked to repeat a failed resume

	ran          bool      // the target was seen running the VM, so the source's copy is older than the disks
	unclearSince time.Time // since when one end has not reported whether it has the VM
	endedAt      time.Time // when the ledger first showed the end
}

// progressOf returns the progress of a VM's latest migration.
func (mg *migrator) progressOf(vm *ledger.VM) *migrationProgress {
	seen := mg.progress[vm.ID]
	if seen == nil || seen.n != vm.Migration.N {
		seen = &migrationProgress{n: vm.Migration.N, since: mg.now}
		mg.progress[vm.ID] = seen
	}
	return seen
}

// inMigration reports whether a VM's migration number n is still in progress. vm may be nil.
func inMigration(vm *ledger.VM, n int) bool {
	return vm != nil && vm.OpenMigration() != nil && vm.OpenMigration().N == n
}

// moveDone handles the source's report on a migration.
func (mg *migrator) moveDone(s *ledger.State, act Move, d Done) {
	vm := s.VMs[act.VM]
	answered := d.Err == nil && d.Migration != nil && d.Migration.N == act.N
	if !answered || !inMigration(vm, act.N) {
		return
	}
	seen := mg.progressOf(vm)
	seen.answeredAt, seen.detail = mg.now, d.Migration.Detail
	seen.ran = seen.ran || d.Migration.Paused // The VM itself is paused, so it must not be resumed or discarded.
	if d.Migration.State != haven.MigrationOver {
		seen.notResumedAt = mg.now
	}
	if d.Migration.State == haven.MigrationOver && seen.overAt.IsZero() {
		seen.overAt, seen.arrived = mg.now, d.Migration.Arrived
		mg.wake(time.Millisecond)
	}
}

// finishDone handles the result of resuming or discarding a paused copy.
func (mg *migrator) finishDone(s *ledger.State, act FinishMigration, d Done) {
	vm := s.VMs[act.VM]
	if !inMigration(vm, act.N) {
		return
	}
	seen := mg.progressOf(vm)
	if d.Err != nil {
		seen.finishError = plain.Error(d.Err)
		return
	}
	seen.finishDoneAt, seen.finishError = mg.now, ""
	mg.wake(time.Millisecond)
}

// follow advances a migration that is in progress. Until both ends have reported who has the VM, it
// is neither started nor declared lost (P1).
func (mg *migrator) follow(s *ledger.State, vm *ledger.VM) {
	mig, seen := vm.OpenMigration(), mg.progressOf(vm)
	every := moveEvery
	if info, _ := mg.lastInventory(mig.To).Find(vm.ID); info.State == haven.VMRunning || info.State == haven.VMMigrating {
		every, seen.ran = queryEvery, true // The VM has arrived, and the source is about to report that.
	} else if stopped := info.StateClass(); stopped == haven.ClassIOError || stopped == haven.ClassHung {
		seen.ran = true
	}
	if seen.overAt.IsZero() && !s.IsLiveBoot(mig.From, mig.FromBoot) {
		seen.overAt = mg.now // The source's boot is over, so it no longer has the VM and will not report.
	}
	if seen.overAt.IsZero() && (seen.askedAt.IsZero() || mg.now.Sub(seen.askedAt) >= every) {
		if mg.begin(Move{VM: vm.ID, Epoch: vm.Epoch, N: mig.N, From: mig.From, To: mig.To, Cancel: mg.cancelReason(s, vm)}) {
			seen.askedAt = mg.now
		}
	}
	mg.wake(every)
	if mg.in.Hosts[mig.From].LastInventory().Has(vm.ID) == haven.Yes {
		mg.inventories.markAtOwner(vm.ID)
	}
	if seen.overAt.IsZero() {
		if silent := mg.now.Sub(later(seen.answeredAt, seen.since)); silent > mg.cfg.UnknownAfter {
			mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it is migrating from %s to %s, and %s does not report the progress", mig.From, mig.To, mig.From)})
		} else if vm.Hold.Reason == haven.HoldMigrating {
			mg.holdVM(vm, haven.Hold{})
		}
		return
	}
	mg.conclude(s, vm, seen)
}

func (mg *migrator) moveFailed(vm *ledger.VM, over ledger.EndMigration) {
	mg.propose(over)
	delete(mg.checked, vm.ID) // The next attempt must know how this one failed.
	if vm.MoveRequest != nil && vm.OpenMigration().Request.Cause == ledger.MoveOperator && over.Result != ledger.MoveCancelled {
		// An operator's request for one VM is not retried: the operator sees the failure and decides.
		mg.propose(ledger.AskMove{VM: vm.ID, Cancel: true, Request: ledger.MoveRequest{By: string(mg.in.Self), At: mg.now}})
	}
	mg.wake(time.Millisecond)
	if over.Result != ledger.MoveCancelled {
		mig := vm.OpenMigration()
		mg.notice(Notice{Kind: "vm-move-failed", Alarm: true, Host: mig.From, VM: vm.ID, DedupKey: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s could not migrate to %s: %s", vm.Name, mig.To, over.Detail)})
	}
}

// cancelReason returns why a migration in progress is to be cancelled, or nothing.
func (mg *migrator) cancelReason(s *ledger.State, vm *ledger.VM) string {
	mig := vm.OpenMigration()
	target := s.Hosts[mig.To]
	switch {
	case !s.IsLiveBoot(mig.To, mig.ToBoot):
		return "its target is gone"
	case mg.in.Hosts[mig.To].Leave != haven.LeaveNone:
		return "its target is leaving"
	case target.Maintenance != nil && !mig.Request.CutOff:
		return "its target was put into maintenance by " + target.Maintenance.By
	case target.IsBeingEmptied() && mig.Request.Cause != ledger.MoveShutdown:
		return "the hardware of its target is failing"
	case s.Disarm != nil && s.Disarm.Now:
		return "recovery is disarmed by " + s.Disarm.By
	case mg.withdrawn(s, vm, mig):
		return "the migration is no longer requested"
	case target.Maintenance != nil && !s.MayReturnTo(vm, target):
		return "its target is in maintenance"
	}
	return ""
}

// withdrawn reports whether the cause of a migration has certainly ended.
func (mg *migrator) withdrawn(s *ledger.State, vm *ledger.VM, mig *ledger.Migration) bool {
	source := s.Hosts[mig.From]
	switch mig.Request.Cause {
	case ledger.MoveOperator:
		return vm.MoveRequest == nil || !vm.MoveRequest.At.Equal(mig.Request.Since)
	case ledger.MoveMaintenance:
		return source.Maintenance == nil || source.Maintenance.VMs != ledger.MaintenanceMigrate
	case ledger.MoveShutdown:
		view := mg.in.Hosts[mig.From]
		return view.Connected && view.Leave == haven.LeaveNone
	case ledger.MoveRebalance:
		runEnded := !s.Rebalance.Caused(mig) || s.Rebalance.Next() == nil
		return runEnded || s.HasPlannedWork() || lacksHostSince(s, mig.BegunAt)
	case ledger.MoveBack:
		return vm.ReturnTo == nil
	case ledger.MoveFailback:
		return !slices.Contains(failbackHosts(s, vm, mg.cfg), mig.To)
	case ledger.MoveNetwork:
		return mg.networkMoveUseless(s, vm, mig)
	case ledger.MoveHardware:
		return !source.IsBeingEmptied()
	}
	return false
}

// pruneMigrations drops the state of migrations that the ledger no longer has.
func (mg *migrator) pruneMigrations(s *ledger.State) {
	maps.DeleteFunc(mg.lastBlocked, func(_ haven.VMID, at time.Time) bool { return mg.now.Sub(at) > blockedFor })
	maps.DeleteFunc(mg.checked, func(_ haven.VMID, c endedCheck) bool { return mg.now.Sub(c.at) > obstaclesEvery })
	maps.DeleteFunc(mg.lastDeferred, func(_ haven.VMID, at time.Time) bool { return mg.now.Sub(at) >= deferredEvery })
	maps.DeleteFunc(mg.progress, func(id haven.VMID, _ *migrationProgress) bool {
		return s.VMs[id] == nil || s.VMs[id].Migration == nil
	})
}
