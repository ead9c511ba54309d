package recovery

import (
	"cmp"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// checkTarget looks for a freed VM on its migration's target, which alone can know because the
// source is dead. It reports whether the VM must be left alone for now.
func (mg *migrator) checkTarget(s *ledger.State, vm *ledger.VM) bool {
	mig := vm.OpenMigration()
	if mig == nil || !s.IsLiveBoot(mig.To, mig.ToBoot) {
		return false
	}
	since := later(mg.inventories.phaseSince(vm.ID), mg.progressOf(vm).finishDoneAt)
	to := mg.queryEnd(s, vm.ID, mig.To, mig.ToBoot, since)
	mg.locations.trackSentOn(vm, mig.To, to.info, to.departed) // The answer may be newer than the target's last report.
	switch {
	case to.runs() && (!to.hasPausedCopy() || mg.progressOf(vm).ran), to.migratesAway():
		mg.propose(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.To, Boot: mig.ToBoot, At: mg.now})
		mg.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, DedupKey: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s arrived on %s before its host failed", vm.Name, mig.To)})
		mg.wake(time.Millisecond)
		return true
	case to.known && to.has == haven.No:
		return false
	case to.hasPausedCopy():
		// Without its source's confirmation the copy may be older than the disks.
		seen := mg.progressOf(vm)
		mg.resolveCopy(vm, seen, !seen.arrived)
	case mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its host failed during its migration to %s, which has not reported whether it arrived", mig.To)})
	}
	mg.wake(moveEvery)
	return true
}

// queryEnd asks one end of a migration about a VM. A boot that has ended has no VMs.
func (mg *migrator) queryEnd(s *ledger.State, vm haven.VMID, host haven.HostID, boot haven.BootID, since time.Time) migrationEnd {
	if !s.IsLiveBoot(host, boot) {
		return migrationEnd{known: true, has: haven.No}
	}
	inv, ok := mg.inventories.query(host, since)
	if !ok || inv.Boot != boot {
		return migrationEnd{}
	}
	e := migrationEnd{has: inv.Has(vm), departed: inv.Departed}
	e.info, _ = inv.Find(vm)
	e.known = e.has != haven.Unknown
	if e.has == haven.No {
		e.absent = []ledger.Absence{{Host: host, Boot: boot, Via: "inventory"}}
	}
	return e
}

// resolveCopy asks the target to resume or discard its paused copy. A copy that the source handed
// over completely may run. Any other may be older than what the source has written since, and would
// corrupt the disks (P1).
func (mg *migrator) resolveCopy(vm *ledger.VM, seen *migrationProgress, discard bool) {
	mig := vm.OpenMigration()
	mg.requestFinish(vm, seen, FinishMigration{VM: vm.ID, N: mig.N, Host: mig.To, Boot: mig.ToBoot, Discard: discard})
}

// requestFinish repeats a request to one end of a migration, and holds the VM when that does not
// help.
func (mg *migrator) requestFinish(vm *ledger.VM, seen *migrationProgress, act FinishMigration) {
	if seen.finishFirstAt.IsZero() {
		seen.finishFirstAt = mg.now
	}
	if mg.now.Sub(seen.finishFirstAt) > mg.cfg.UnknownAfter {
		what := "resume it"
		if act.Discard {
			what = "stop that stale copy"
		}
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration left it on %s, paused, and %s does not %s: %s; Haven keeps trying", act.Host, act.Host, what, cmp.Or(seen.finishError, "it does not answer"))})
	}
	every := queryEvery
	if mg.now.Sub(seen.finishFirstAt) > mg.cfg.UnknownAfter {
		every = moveEvery
	}
	if left := every - mg.now.Sub(seen.finishAskedAt); !seen.finishAskedAt.IsZero() && left > 0 {
		mg.wake(left)
		return
	}
	if mg.begin(act) {
		seen.finishAskedAt = mg.now
	}
}

// retryResumeFor is how long the source is resumed without an answer from the target. That outlasts an NFS
// lease. Later, an operator may have resumed the target, which outdates the source's memory (P1).
const retryResumeFor = 2 * time.Minute

// retryResume repeats libvirt's own attempt to resume the source. It works as soon as the target's
// locks are gone, which can be long before the target reports that.
func (mg *migrator) retryResume(vm *ledger.VM, seen *migrationProgress) {
	mig := vm.OpenMigration()
	if mg.now.Sub(seen.retriedAt) < moveEvery {
		return
	}
	if mg.begin(FinishMigration{VM: vm.ID, N: mig.N, Host: mig.From, Boot: mig.FromBoot}) {
		seen.retriedAt = mg.now
	}
}

// gatherFacts queries both ends of a migration whose job is over, and updates the times in seen that
// depend on their answers.
func (mg *migrator) gatherFacts(s *ledger.State, vm *ledger.VM, seen *migrationProgress) migrationFacts {
	mig := vm.OpenMigration()
	since := later(seen.overAt, seen.finishDoneAt)
	from := mg.queryEnd(s, vm.ID, mig.From, mig.FromBoot, since)
	to := mg.queryEnd(s, vm.ID, mig.To, mig.ToBoot, since)
	if from.known && to.known {
		seen.unclearSince = time.Time{}
	} else if seen.unclearSince.IsZero() {
		seen.unclearSince = mg.now
	}
	if to.hasPausedCopy() {
		seen.notResumedAt = mg.now
	}
	sentOn := mg.locations.targetListsSentOn(s, vm)
	return migrationFacts{
		from:           from,
		to:             to,
		thirdHost:      mg.inventories.findOtherCopy(s, vm, mig.From, mig.To),
		handedOver:     seen.arrived,
		ranOnTarget:    seen.ran || sentOn,
		sentOn:         sentOn,
		reachedCluster: seen.arrived || mg.locations.reachedCluster(s, vm),
		targetSameBoot: s.IsLiveBoot(mig.To, mig.ToBoot),
		mayRetryResume: from.resumeFailed() && mg.now.Sub(later(mig.BegunAt, seen.notResumedAt)) < retryResumeFor,
		reportOverdue:  !seen.unclearSince.IsZero() && mg.now.Sub(seen.unclearSince) > mg.cfg.UnknownAfter,
		cleanUpOverdue: mg.now.Sub(seen.overAt) > mg.cfg.UnknownAfter,
		stuck:          mg.now.Sub(since) > mg.cfg.UnknownAfter,
	}
}

// conclude acts on the outcome of a migration whose job is over.
func (mg *migrator) conclude(s *ledger.State, vm *ledger.VM, seen *migrationProgress) {
	mig := vm.OpenMigration()
	facts := mg.gatherFacts(s, vm, seen)
	if facts.shouldRetryResume() {
		mg.retryResume(vm, seen)
	}
	hold := func(format string, args ...any) {
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf(format, args...)})
	}
	ended := ledger.EndMigration{VM: vm.ID, N: mig.N, Absent: facts.to.absent, At: mg.now}
	switch facts.classify() {
	case outcomePending:
	case outcomeUnreported:
		hold("it was migrating from %s to %s, and one of them has not reported the outcome", mig.From, mig.To)
	case outcomeCompleteCopy:
		mg.resolveCopy(vm, seen, false)
	case outcomeStaleCopy:
		mg.resolveCopy(vm, seen, true)
	case outcomeRunsTwice:
		mg.locations.runsTwice(s, vm)
	case outcomeMoved:
		mg.recordMove(vm, facts)
	case outcomeCopyOnThirdHost: // Somebody migrated it by hand meanwhile; resuming the source would run it twice (P1).
		hold("it is paused on %s, and %s has a copy too; on the host where it did not run last, run: havend --destroy-copy %s",
			mig.From, facts.thirdHost.host, plain.ShellQuote(vm.Name))
	case outcomeThirdHostSilent:
		hold("it is paused on %s, and is resumed once %[2]s confirms that it does not run the VM; repair %[2]s, or power it off and confirm that",
			mig.From, facts.thirdHost.host)
	case outcomeSourceResumable:
		mg.requestFinish(vm, seen, FinishMigration{VM: vm.ID, N: mig.N, Host: mig.From, Boot: mig.FromBoot})
	case outcomeStayed:
		ended.Result, ended.Detail = ledger.MoveFailed, cmp.Or(seen.detail, "it is still on its host")
		if mg.cancelReason(s, vm) != "" {
			ended.Result = ledger.MoveCancelled
		}
		mg.moveFailed(vm, ended)
	case outcomeLost:
		ended.Result, ended.Detail = ledger.MoveLost, cmp.Or(seen.detail, "it is on neither host")
		mg.lostInTransit(s, vm, ended, facts)
	case outcomeSourceInDoubt:
		hold("its migration has ended, and left it on %s: %s; it may have run on %s since. Destroy it and start it again, or resume it if you know that it did not",
			mig.From, facts.from, mig.To)
	case outcomeTwoCopies:
		hold("its migration has ended, but both hosts have a copy: %s: %s, %s: %s; Haven waits until one is gone",
			mig.From, facts.from, mig.To, facts.to)
	}
}

// recordMove makes the target of a migration the VM's owner.
func (mg *migrator) recordMove(vm *ledger.VM, facts migrationFacts) {
	mig := vm.OpenMigration()
	mg.propose(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.To, Boot: mig.ToBoot, Absent: facts.from.absent, At: mg.now})
	text := fmt.Sprintf("%s is now running on %s", vm.Name, mig.To)
	if facts.to.info.StateClass() == haven.ClassPaused {
		text = fmt.Sprintf("%s is now on %s, and stays paused", vm.Name, mig.To)
	}
	mg.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, DedupKey: fmt.Sprint(mig.N), Text: text})
	mg.wake(time.Millisecond)
}

// lostInTransit handles a VM that neither end of its migration has: one end died with it, or its
// guest shut down. The source may no longer have its definition.
func (mg *migrator) lostInTransit(s *ledger.State, vm *ledger.VM, over ledger.EndMigration, facts migrationFacts) {
	mig, info := vm.OpenMigration(), facts.from.info
	if hung := cmp.Or(mg.in.Hosts[mig.From].HungStore, mg.in.Hosts[mig.To].HungStore); hung != "" {
		mg.holdVM(vm, pendingWriteHold(hung))
		return
	}
	mg.moveFailed(vm, over)
	if !s.IsLiveBoot(mig.From, mig.FromBoot) {
		return // The VM went down with its host, and is recovered with the other VMs of that host.
	}
	if (facts.leftSource() || facts.sentOn) && mg.locations.sentOnByTarget(s, vm) {
		mg.locations.giveUpOutside(vm, whySentOn(vm))
		return
	}
	if info.StateClass() == haven.ClassMoved && !facts.reachedCluster { // Somebody migrated it elsewhere by hand first.
		mg.locations.giveUpOutside(vm, whyMayRunOutside(vm, fmt.Sprintf("it was migrated away from %s, and was seen on no host of the cluster since", vm.Owner)))
		return
	}
	free := ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.From, Boot: mig.FromBoot, At: mg.now, Detail: "lost in migration: no host has it"}
	if info.StateClass() == haven.ClassStopped {
		if !mg.responses.wasStoppedByHaven(s, vm, mg.in.Hosts[mig.From]) {
			mg.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.From, Boot: mig.FromBoot, Desired: ledger.DesiredStopped})
			return
		}
		free.By, free.Detail = ledger.FreedByStop, "Haven had its guest shut down, and it ended before it could move"
	}
	mg.propose(free)
}

// lostWithSource ends the migration of a VM that Haven will not start and that the target does not
// have.
func (mg *migrator) lostWithSource(s *ledger.State, vm *ledger.VM) {
	mig := vm.OpenMigration()
	to := mg.queryEnd(s, vm.ID, mig.To, mig.ToBoot, mg.inventories.phaseSince(vm.ID))
	detail := "its host failed; it is not protected, so it is not restarted"
	if !s.NeverOrdered(vm) {
		detail = "its host failed, and the VM has left the target; it may run outside the cluster"
	}
	mg.moveFailed(vm, ledger.EndMigration{VM: vm.ID, N: mig.N, Result: ledger.MoveLost, Absent: to.absent, At: mg.now, Detail: detail})
}

// endIfAbandoned ends the migration of a VM that was given up because it may run outside the cluster. An open
// migration would hold up a roll, a rebalance and the removal of its target.
func (mg *migrator) endIfAbandoned(s *ledger.State, vm *ledger.VM) {
	abandoned := vm.OpenMigration() != nil && vm.MayRunUnseen() && s.ExpectsNoOrder(vm)
	if abandoned && !mg.checkTarget(s, vm) {
		mg.lostWithSource(s, vm)
	}
}
