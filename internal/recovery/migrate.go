package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Move has the source of a migration carry it out, give it up, or say how it stands.
type Move struct {
	VM       haven.VMID
	Epoch    haven.Epoch
	N        int
	From, To haven.HostID
	Cancel   string // why it is to be given up; empty: it goes on
}

// Key of a migration: each VM has one at a time.
func (a Move) Key() string { return "move/" + string(a.VM) }

// Land has the target of a migration let the VM run that arrived there, paused; or
// end the copy that a migration left which failed.
type Land struct {
	VM      haven.VMID
	N       int
	Host    haven.HostID
	Boot    haven.BootID
	Discard bool
}

// Key of a landing: each VM has one at a time.
func (a Land) Key() string { return "land/" + string(a.VM) }

// Bounds of migrations.
const (
	moveTries     = 3 // of one errand
	moveEvery     = time.Second
	movePause     = 10 * time.Second // after one that failed, for each try
	deferredEvery = 30 * time.Second // that a reason may be written anew
	immobileFor   = 2 * time.Second  // after it was found: that is looked at each second
)

// migrationProgress is what this master knows of a VM's latest migration.
type migrationProgress struct {
	n     int
	since time.Time // when this master first saw it

	// The source.
	askedAt    time.Time
	answeredAt time.Time
	overAt     time.Time // when it reported that the job is over; zero until then
	arrived    bool      // it handed the VM over completely
	detail     string

	// Requests to resume or discard a paused copy.
	landFirstAt time.Time
	landAskedAt time.Time
	landDoneAt  time.Time // inventories from before this are outdated
	landError   string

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

// moveDone handles the source's report on a migration.
func (mg *migrator) moveDone(s *ledger.State, act Move, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil || vm.Moving() == nil || vm.Moving().N != act.N || d.Err != nil || d.Migration == nil || d.Migration.N != act.N {
		return
	}
	seen := mg.progressOf(vm)
	seen.answeredAt, seen.detail = mg.now, d.Migration.Detail
	if d.Migration.State == haven.MigrationOver && seen.overAt.IsZero() {
		seen.overAt, seen.arrived = mg.now, d.Migration.Arrived
		mg.wake(time.Millisecond)
	}
}

// landDone handles the result of resuming or discarding a paused copy.
func (mg *migrator) landDone(s *ledger.State, act Land, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil || vm.Moving() == nil || vm.Moving().N != act.N {
		return
	}
	seen := mg.progressOf(vm)
	if d.Err != nil {
		seen.landError = d.Err.Error()
		return
	}
	seen.landDoneAt, seen.landError = mg.now, ""
	mg.wake(time.Millisecond)
}

// follow advances a migration that is in progress. Until both ends have reported who has the VM, it
// is neither started nor declared lost (P1).
func (mg *migrator) follow(s *ledger.State, vm *ledger.VM) {
	mig, seen := vm.Moving(), mg.progressOf(vm)
	every := moveEvery
	if info, _ := mg.latest(mig.To).Find(vm.ID); info.State == haven.VMRunning {
		every, seen.ran = queryEvery, true // it has arrived: its source will say so in a moment
	} else if stopped := info.Standing(); stopped == haven.StandingIOError || stopped == haven.StandingHung {
		seen.ran = true
	}
	if seen.overAt.IsZero() && !s.Boots(mig.From, mig.FromBoot) {
		seen.overAt = mg.now // It is proved off: it says nothing more, and has nothing.
	}
	if seen.overAt.IsZero() && (seen.askedAt.IsZero() || mg.now.Sub(seen.askedAt) >= every) {
		if mg.begin(Move{VM: vm.ID, Epoch: vm.Epoch, N: mig.N, From: mig.From, To: mig.To, Cancel: mg.cancelReason(s, vm)}) {
			seen.askedAt = mg.now
		}
	}
	mg.wake(every)
	if mg.in.Hosts[mig.From].Inventory.Has(vm.ID) == haven.Yes {
		mg.inventories.markAtOwner(vm.ID)
	}
	if seen.overAt.IsZero() {
		if silent := mg.now.Sub(later(seen.answeredAt, seen.since)); silent > mg.cfg.UnknownAfter {
			mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it is on its way from %s to %s, and %s does not say how that stands", mig.From, mig.To, mig.From)})
		} else if vm.Hold.Reason == haven.HoldMigrating {
			mg.holdVM(vm, haven.Hold{})
		}
		return
	}
	mg.conclude(s, vm, seen)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// migrationEnd is what one end of a migration reports about the VM.
type migrationEnd struct {
	known  bool // it was queried after the job ended, and knew
	has    haven.Tri
	info   haven.VMInfo
	absent []ledger.Absence // its confirmation, if it does not have the VM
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
	return e.has == haven.Yes && e.info.Reason == "migration" && (e.info.State == haven.VMPaused || e.info.State == haven.VMIncoming)
}

// String describes what an end has.
func (e migrationEnd) String() string {
	if e.has == haven.No && e.info.State == "" {
		return "nothing"
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(string(e.info.State), "a process of it"), cmp.Or(e.info.Reason, "no reason given"))
}

// resolveCopy asks the target to resume or discard its paused copy. A copy that the source handed
// over completely may run. Any other may be older than what the source has written since, and would
// corrupt the disks (P1).
func (mg *migrator) resolveCopy(vm *ledger.VM, seen *migrationProgress, discard bool) {
	mig := vm.Moving()
	mg.requestLand(vm, seen, Land{VM: vm.ID, N: mig.N, Host: mig.To, Boot: mig.ToBoot, Discard: discard})
}

// requestLand repeats a request to one end of a migration, and holds the VM when that does not
// help.
func (mg *migrator) requestLand(vm *ledger.VM, seen *migrationProgress, act Land) {
	if seen.landFirstAt.IsZero() {
		seen.landFirstAt = mg.now
	}
	if mg.now.Sub(seen.landFirstAt) > mg.cfg.UnknownAfter {
		what := "let it run there"
		if act.Discard {
			what = "end the copy there, which is not the VM"
		}
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration left it on %s, paused, and %s does not %s: %s; it is tried again and again", act.Host, act.Host, what, cmp.Or(seen.landError, "it does not answer"))})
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

// conclude ends a migration whose job is over, from what both ends report.
func (mg *migrator) conclude(s *ledger.State, vm *ledger.VM, seen *migrationProgress) {
	mig := vm.Moving()
	since := later(seen.overAt, seen.landDoneAt)
	from := mg.queryEnd(s, vm.ID, mig.From, mig.FromBoot, since)
	to := mg.queryEnd(s, vm.ID, mig.To, mig.ToBoot, since)
	over := ledger.EndMigration{VM: vm.ID, N: mig.N, Result: ledger.MoveFailed, Detail: cmp.Or(seen.detail, "it is where it was"), Absent: to.absent, At: mg.now}
	if known := from.known && to.known; known {
		seen.unclearSince = time.Time{}
	} else if seen.unclearSince.IsZero() {
		seen.unclearSince = mg.now
	}
	gaveAway := from.has == haven.No && (seen.arrived || from.info.Standing() == haven.StandingMoved)
	stays := from.stranded() && !seen.arrived && !seen.ran
	switch {
	case !from.known || !to.known:
		if mg.now.Sub(seen.unclearSince) > mg.cfg.UnknownAfter {
			mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it was on its way from %s to %s, and not both have said who has it", mig.From, mig.To)})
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
		mg.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, About: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s runs on %s now", vm.Name, mig.To)})
		mg.wake(time.Millisecond)
	case stays && to.has == haven.No && s.Boots(mig.To, mig.ToBoot) && to.info.Reason != "shutdown" && to.info.Reason != "crashed": // It never ran there.
		mg.requestLand(vm, seen, Land{VM: vm.ID, N: mig.N, Host: mig.From, Boot: mig.FromBoot})
	case from.has == haven.Yes && to.has == haven.No && !from.stranded() && (from.runs() || mg.now.Sub(seen.overAt) > mg.cfg.UnknownAfter):
		if mg.cancelReason(s, vm) != "" {
			over.Result = ledger.MoveCancelled
		}
		mg.moveFailed(vm, over)
	case from.has == haven.No && to.has == haven.No:
		over.Result, over.Detail = ledger.MoveLost, cmp.Or(seen.detail, "neither end has it any more")
		mg.lostInTransit(s, vm, over, from.info, seen.arrived || mg.locations.reachedCluster(vm))
	case from.stranded() && to.has == haven.No && mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration is over, and left it on %s: %s; it may have run on %s since. Destroy it and start it anew, or resume it if you know that it did not", mig.From, from, mig.To)})
	case from.info.State != haven.VMMigrating && mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration is over, and both ends have something of it: %s: %s, %s: %s; when one is gone, Haven goes on", mig.From, from, mig.To, to)})
	}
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

func (mg *migrator) moveFailed(vm *ledger.VM, over ledger.EndMigration) {
	mg.propose(over)
	if vm.Move != nil && vm.Moving().Errand.Cause == ledger.MoveOperator && over.Result != ledger.MoveCancelled {
		// Who asked for one VM sees that it failed, and decides.
		mg.propose(ledger.AskMove{VM: vm.ID, Cancel: true, Wish: ledger.MoveWish{By: string(mg.in.Self), At: mg.now}})
	}
	mg.wake(time.Millisecond)
	if over.Result != ledger.MoveCancelled {
		mig := vm.Moving()
		mg.notice(Notice{Kind: "vm-move-failed", Alarm: true, Host: mig.From, VM: vm.ID, About: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s did not move to %s: %s", vm.Name, mig.To, over.Detail)})
	}
}

// cancelReason returns why a migration in progress is to be cancelled, or nothing.
func (mg *migrator) cancelReason(s *ledger.State, vm *ledger.VM) string {
	mig := vm.Moving()
	target := s.Hosts[mig.To]
	switch {
	case !s.Boots(mig.To, mig.ToBoot):
		return "its target is gone"
	case mg.in.Hosts[mig.To].Leave != haven.LeaveNone:
		return "its target is leaving"
	case target.Maintenance != nil:
		return "its target is in maintenance by " + target.Maintenance.By
	case s.Disarm != nil && s.Disarm.Now:
		return "recovery is disarmed by " + s.Disarm.By
	case mg.withdrawn(s, vm, mig):
		return "it is not wanted any more"
	}
	return ""
}

// withdrawn reports whether the cause of a migration has certainly ended.
func (mg *migrator) withdrawn(s *ledger.State, vm *ledger.VM, mig *ledger.Migration) bool {
	source := s.Hosts[mig.From]
	switch mig.Errand.Cause {
	case ledger.MoveOperator:
		return vm.Move == nil || !vm.Move.At.Equal(mig.Errand.Since)
	case ledger.MoveMaintenance:
		return source.Maintenance == nil || source.Maintenance.VMs != ledger.MaintenanceMigrate
	case ledger.MoveShutdown:
		view := mg.in.Hosts[mig.From]
		return view.Connected && view.Leave == haven.LeaveNone
	case ledger.MoveBack:
		return vm.Left == nil
	}
	return false
}

// pruneMigrations drops the state of migrations that the ledger no longer has.
func (mg *migrator) pruneMigrations(s *ledger.State) {
	maps.DeleteFunc(mg.lastBlocked, func(_ haven.VMID, at time.Time) bool { return mg.now.Sub(at) > immobileFor })
	for id := range mg.progress {
		if vm := s.VMs[id]; vm == nil || vm.Migration == nil {
			delete(mg.progress, id)
			delete(mg.lastDeferred, id)
		}
	}
}
