package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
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
		mg.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, About: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s arrived on %s before its host failed", vm.Name, mig.To)})
		mg.wake(time.Millisecond)
		return true
	case to.known && to.has == haven.No:
		return false
	case to.copied():
		// Without its source's confirmation the copy may be older than the disks.
		seen := mg.progressOf(vm)
		mg.resolveCopy(vm, seen, !seen.arrived)
	case mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its host failed during its migration to %s, which has not reported whether it arrived", mig.To)})
	}
	mg.wake(moveEvery)
	return true
}

// migrationEnd is what one end of a migration reports about the VM.
type migrationEnd struct {
	known  bool // it was queried after the job ended, and knew
	has    haven.Tri
	info   haven.VMInfo
	absent []ledger.Absence // its confirmation, if it does not have the VM
}

// runs reports whether the VM is there and not about to leave.
func (e migrationEnd) runs() bool {
	return e.has == haven.Yes && (e.info.State == haven.VMRunning || e.info.State == haven.VMPaused && e.info.Standing() != haven.StandingMoving)
}

// copied reports whether the target has a migrated copy that it does not run. A VM that a disk
// error or its guest's watchdog paused has run there, so it is the VM and no copy.
func (e migrationEnd) copied() bool {
	if standing := e.info.Standing(); standing == haven.StandingIOError || standing == haven.StandingHung {
		return false
	}
	return e.has == haven.Yes && (e.info.State == haven.VMPaused || e.info.State == haven.VMIncoming)
}

// stranded reports whether the VM is paused for the switch-over with no job left to finish it.
// A libvirtd that restarts at that moment leaves it so on purpose, because it does not know
// whether the target runs it.
func (e migrationEnd) stranded() bool {
	waits := e.has == haven.Yes && e.info.Reason == "migration" && (e.info.State == haven.VMPaused || e.info.State == haven.VMIncoming)
	return waits || e.resumeFailed()
}

// resumeFailed reports whether libvirt gave the migration up, and could not resume the VM at its
// source. With newer versions, the target's paused copy holds the locks on the images.
func (e migrationEnd) resumeFailed() bool {
	return e.has == haven.Yes && e.info.State == haven.VMPaused && e.info.Reason == "api-error"
}

// String describes what an end has.
func (e migrationEnd) String() string {
	if e.has == haven.No && e.info.State == "" {
		return "nothing"
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(string(e.info.State), "a process of it"), cmp.Or(e.info.Reason, "no reason given"))
}

// queryEnd asks one end of a migration about a VM. A boot that has ended has no VMs.
func (mg *migrator) queryEnd(s *ledger.State, vm haven.VMID, host haven.HostID, boot haven.BootID, since time.Time) migrationEnd {
	if !s.Boots(host, boot) {
		return migrationEnd{known: true, has: haven.No}
	}
	inv, ok := mg.inventories.query(host, since)
	if !ok || inv.Boot != boot {
		return migrationEnd{}
	}
	e := migrationEnd{has: inv.Has(vm)}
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
	mig := vm.Moving()
	mg.requestLand(vm, seen, FinishMigration{VM: vm.ID, N: mig.N, Host: mig.To, Boot: mig.ToBoot, Discard: discard})
}

// requestLand repeats a request to one end of a migration, and holds the VM when that does not
// help.
func (mg *migrator) requestLand(vm *ledger.VM, seen *migrationProgress, act FinishMigration) {
	if seen.landFirstAt.IsZero() {
		seen.landFirstAt = mg.now
	}
	if mg.now.Sub(seen.landFirstAt) > mg.cfg.UnknownAfter {
		what := "resume it"
		if act.Discard {
			what = "stop that stale copy"
		}
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration left it on %s, paused, and %s does not %s: %s; Haven keeps trying", act.Host, act.Host, what, cmp.Or(seen.landError, "it does not answer"))})
	}
	every := queryEvery
	if mg.now.Sub(seen.landFirstAt) > mg.cfg.UnknownAfter {
		every = moveEvery
	}
	if left := every - mg.now.Sub(seen.landAskedAt); !seen.landAskedAt.IsZero() && left > 0 {
		mg.wake(left)
		return
	}
	if mg.begin(act) {
		seen.landAskedAt = mg.now
	}
}

// retryResumeFor is how long the source is resumed without an answer from the target. That outlasts an NFS
// lease. Later, an operator may have resumed the target, which outdates the source's memory (P1).
const retryResumeFor = 2 * time.Minute

// retryResume repeats libvirt's own attempt to resume the source. It works as soon as the target's
// locks are gone, which can be long before the target reports that.
func (mg *migrator) retryResume(vm *ledger.VM, seen *migrationProgress) {
	mig := vm.Moving()
	if mg.now.Sub(seen.retriedAt) < moveEvery || mg.thirdHost(vm) != "" {
		return
	}
	if mg.begin(FinishMigration{VM: vm.ID, N: mig.N, Host: mig.From, Boot: mig.FromBoot}) {
		seen.retriedAt = mg.now
	}
}

// conclude ends a migration whose job is over, from what both ends report.
func (mg *migrator) conclude(s *ledger.State, vm *ledger.VM, seen *migrationProgress) {
	mig := vm.Moving()
	since := later(seen.overAt, seen.landDoneAt)
	from := mg.queryEnd(s, vm.ID, mig.From, mig.FromBoot, since)
	to := mg.queryEnd(s, vm.ID, mig.To, mig.ToBoot, since)
	over := ledger.EndMigration{VM: vm.ID, N: mig.N, Result: ledger.MoveFailed, Detail: cmp.Or(seen.detail, "it is still on its host"), Absent: to.absent, At: mg.now}
	if known := from.known && to.known; known {
		seen.unclearSince = time.Time{}
	} else if seen.unclearSince.IsZero() {
		seen.unclearSince = mg.now
	}
	gaveAway := from.has == haven.No && (seen.arrived || from.info.Standing() == haven.StandingMoved)
	stays := from.stranded() && !seen.arrived && !seen.ran
	if to.copied() {
		seen.notResumedAt = mg.now
	}
	mayRetry := from.resumeFailed() && mg.now.Sub(later(mig.BegunAt, seen.notResumedAt)) < retryResumeFor
	neverRanOnTarget := to.info.Reason != "shutdown" && (mayRetry || s.Boots(mig.To, mig.ToBoot) && to.info.Reason != "crashed")
	if stays && mayRetry && (!to.known || to.copied()) {
		mg.retryResume(vm, seen)
	}
	switch {
	case !from.known || !to.known:
		if mg.now.Sub(seen.unclearSince) > mg.cfg.UnknownAfter {
			mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it was migrating from %s to %s, and one of them has not reported the outcome", mig.From, mig.To)})
		}
	case to.copied() && gaveAway && !seen.ran:
		mg.resolveCopy(vm, seen, false)
	case to.copied() && (from.has == haven.No || from.runs() || stays) && !seen.ran:
		mg.resolveCopy(vm, seen, true)
	case from.runs() && to.runs():
		mg.locations.runsTwice(s, vm)
	case to.runs() && from.has == haven.No, gaveAway && to.has == haven.No && to.info.State != "" && (seen.arrived || mg.locations.reachedCluster(vm)):
		// What arrived may have ended since. As its owner the target says whether its user wanted that.
		mg.propose(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.To, Boot: mig.ToBoot, Absent: from.absent, At: mg.now})
		text := fmt.Sprintf("%s is now running on %s", vm.Name, mig.To)
		if to.info.Standing() == haven.StandingPaused {
			text = fmt.Sprintf("%s is now on %s, and stays paused", vm.Name, mig.To)
		}
		mg.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, About: fmt.Sprint(mig.N), Text: text})
		mg.wake(time.Millisecond)
	case stays && mg.thirdHost(vm) != "": // Somebody migrated it by hand meanwhile; resuming the source would run it twice (P1).
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf(
			"it is paused on %s, and %s has a copy too; on the host where it did not run last, run: havend --destroy-copy %s", mig.From, mg.thirdHost(vm), plain.ShellWord(vm.Name))})
	case stays && to.has == haven.No && neverRanOnTarget:
		mg.requestLand(vm, seen, FinishMigration{VM: vm.ID, N: mig.N, Host: mig.From, Boot: mig.FromBoot})
	case from.has == haven.Yes && to.has == haven.No && !from.stranded() && (from.runs() || mg.now.Sub(seen.overAt) > mg.cfg.UnknownAfter):
		if mg.cancelReason(s, vm) != "" {
			over.Result = ledger.MoveCancelled
		}
		mg.moveFailed(vm, over)
	case from.has == haven.No && to.has == haven.No:
		over.Result, over.Detail = ledger.MoveLost, cmp.Or(seen.detail, "it is on neither host")
		mg.lostInTransit(s, vm, over, from.info, seen.arrived || mg.locations.reachedCluster(vm))
	case from.stranded() && to.has == haven.No && mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration has ended, and left it on %s: %s; it may have run on %s since. Destroy it and start it again, or resume it if you know that it did not", mig.From, from, mig.To)})
	case from.info.State != haven.VMMigrating && mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration has ended, but both hosts have a copy: %s: %s, %s: %s; Haven waits until one is gone", mig.From, from, mig.To, to)})
	}
}

// thirdHost returns a host that lists a VM and is no end of its migration, or "".
func (mg *migrator) thirdHost(vm *ledger.VM) haven.HostID {
	mig := vm.Moving()
	for _, id := range mg.hostIDs {
		view := mg.in.Hosts[id]
		has := view.Connected && view.Inventory.Has(vm.ID) == haven.Yes || !view.Connected && slices.Contains(view.Beat.VMs, vm.ID)
		if has && id != mig.From && id != mig.To {
			return id
		}
	}
	return ""
}

// lostInTransit handles a VM that neither end of its migration has: one end died with it, or its
// guest shut down. The source may no longer have its definition.
func (mg *migrator) lostInTransit(s *ledger.State, vm *ledger.VM, over ledger.EndMigration, info haven.VMInfo, cameIn bool) {
	mig := vm.Moving()
	if hung := cmp.Or(mg.in.Hosts[mig.From].Hung, mg.in.Hosts[mig.To].Hung); hung != "" {
		mg.holdVM(vm, mayWrite(hung))
		return
	}
	mg.moveFailed(vm, over)
	if !s.Boots(mig.From, mig.FromBoot) {
		return // It went down with its host, and what becomes of those VMs is decided for all of them.
	}
	if info.Standing() == haven.StandingMoved && !cameIn { // Somebody was quicker, and took it elsewhere by hand.
		mg.locations.giveUpOutside(vm, fmt.Sprintf("it was migrated away from %s, and was seen on no host of the cluster since; it may run outside", vm.Owner))
		return
	}
	free := ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.From, Boot: mig.FromBoot, At: mg.now, Detail: "lost in migration: no host has it"}
	if info.Standing() == haven.StandingStopped {
		if !mg.responses.wasReleased(s, vm, mg.in.Hosts[mig.From]) {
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
	mig := vm.Moving()
	to := mg.queryEnd(s, vm.ID, mig.To, mig.ToBoot, mg.inventories.phaseSince(vm.ID))
	mg.moveFailed(vm, ledger.EndMigration{VM: vm.ID, N: mig.N, Result: ledger.MoveLost, Absent: to.absent, At: mg.now, Detail: "its host failed; it is not protected, so it is not restarted"})
}
