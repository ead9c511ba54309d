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

// moveSeen is what this master knows of a VM's latest migration.
type moveSeen struct {
	n     int
	since time.Time // that this master knows of it
	asked time.Time // when its source was asked last
	heard time.Time // when it answered last
	over  time.Time // when it said that it is over; zero while it is not
	// arrived says that the source gave the VM away whole, and landed when the target
	// was asked last to do something about what it has.
	arrived bool
	landed  time.Time
	ran     bool      // the target was seen running it: what the source has is older than the disks
	tried   time.Time // when it was asked first, and why it does not
	refused string
	unknown time.Time // since when not both ends say who has the VM
	changed time.Time // when it had done so: what it said before is old
	detail  string
	ended   time.Time // when the ledger showed its end
}

// moveOf is the memory of a VM's latest migration.
func (mg *migrator) moveOf(vm *ledger.VM) *moveSeen {
	seen := mg.progress[vm.ID]
	if seen == nil || seen.n != vm.Migration.N {
		seen = &moveSeen{n: vm.Migration.N, since: mg.now}
		mg.progress[vm.ID] = seen
	}
	return seen
}

// moveAnswered takes in what the source of a migration says.
func (mg *migrator) moveAnswered(s *ledger.State, act Move, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil || vm.Moving() == nil || vm.Moving().N != act.N || d.Err != nil || d.Migration == nil || d.Migration.N != act.N {
		return
	}
	seen := mg.moveOf(vm)
	seen.heard, seen.detail = mg.now, d.Migration.Detail
	if d.Migration.State == haven.MigrationOver && seen.over.IsZero() {
		seen.over, seen.arrived = mg.now, d.Migration.Arrived
		mg.wake(time.Millisecond)
	}
}

// landDone takes in whether a target did something about what it has.
func (mg *migrator) landDone(s *ledger.State, act Land, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil || vm.Moving() == nil || vm.Moving().N != act.N {
		return
	}
	seen := mg.moveOf(vm)
	if d.Err != nil {
		seen.refused = d.Err.Error()
		return
	}
	seen.changed, seen.refused = mg.now, ""
	mg.wake(time.Millisecond)
}

// follow takes a migration that is under way a step further. Until both ends have
// said who has the VM, nobody starts it, and nobody calls it lost (P1).
func (mg *migrator) follow(s *ledger.State, vm *ledger.VM) {
	mig, seen := vm.Moving(), mg.moveOf(vm)
	every := moveEvery
	if info, _ := mg.latest(mig.To).Find(vm.ID); info.State == haven.VMRunning {
		every, seen.ran = askEvery, true // it has arrived: its source will say so in a moment
	} else if stopped := info.Standing(); stopped == haven.StandingIOError || stopped == haven.StandingHung {
		seen.ran = true
	}
	if seen.over.IsZero() && !s.Boots(mig.From, mig.FromBoot) {
		seen.over = mg.now // It is proved off: it says nothing more, and has nothing.
	}
	if seen.over.IsZero() && (seen.asked.IsZero() || mg.now.Sub(seen.asked) >= every) {
		if mg.begin(Move{VM: vm.ID, Epoch: vm.Epoch, N: mig.N, From: mig.From, To: mig.To, Cancel: mg.unwanted(s, vm)}) {
			seen.asked = mg.now
		}
	}
	mg.wake(every)
	if mg.in.Hosts[mig.From].Inventory.Has(vm.ID) == haven.Yes {
		mg.inventories.markAtOwner(vm.ID)
	}
	if seen.over.IsZero() {
		if silent := mg.now.Sub(later(seen.heard, seen.since)); silent > mg.cfg.UnknownAfter {
			mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it is on its way from %s to %s, and %s does not say how that stands", mig.From, mig.To, mig.From)})
		} else if vm.Hold.Reason == haven.HoldMigrating {
			mg.holdVM(vm, haven.Hold{})
		}
		return
	}
	mg.concludeMove(s, vm, seen)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// end is what one end of a migration says about the VM.
type end struct {
	known  bool // it was asked after the migration was over, and could tell
	has    haven.Tri
	info   haven.VMInfo
	absent []ledger.Absence // its word, when it does not have it
}

// sayAt asks one end about a VM. A boot that is over has nothing.
func (mg *migrator) sayAt(s *ledger.State, vm haven.VMID, host haven.HostID, boot haven.BootID, since time.Time) end {
	if !s.Boots(host, boot) {
		return end{known: true, has: haven.No}
	}
	inv, ok := mg.inventories.ask(host, since)
	if !ok || inv.Boot != boot {
		return end{}
	}
	e := end{has: inv.Has(vm)}
	e.info, _ = inv.Find(vm)
	e.known = e.has != haven.Unknown
	if e.has == haven.No {
		e.absent = []ledger.Absence{{Host: host, Boot: boot, Via: "inventory"}}
	}
	return e
}

// runs says whether the VM is there for good, and not about to leave.
func (e end) runs() bool {
	return e.has == haven.Yes && (e.info.State == haven.VMRunning || e.info.State == haven.VMPaused && e.info.Standing() != haven.StandingMoving)
}

// copied says whether the target has what a migration brings, and does not run it. What a
// disk or its guest's watchdog stopped has run there: it is the VM.
func (e end) copied() bool {
	if standing := e.info.Standing(); standing == haven.StandingIOError || standing == haven.StandingHung {
		return false
	}
	return e.has == haven.Yes && (e.info.State == haven.VMPaused || e.info.State == haven.VMIncoming)
}

// stranded says whether the VM was paused for the switch-over, and no job is left that goes
// on with it. A libvirtd that was restarted in that moment leaves it so on purpose: it does
// not know whether the target lets it run.
func (e end) stranded() bool {
	return e.has == haven.Yes && e.info.Reason == "migration" && (e.info.State == haven.VMPaused || e.info.State == haven.VMIncoming)
}

// String tells people what an end has.
func (e end) String() string {
	if e.has == haven.No && e.info.State == "" {
		return "nothing"
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(string(e.info.State), "a process of it"), cmp.Or(e.info.Reason, "no reason given"))
}

// land asks the target to do something about what it has. A copy that its source gave
// away whole may run. Any other may be older than what the source wrote since: to let
// it run would ruin the VM's disks (P1).
func (mg *migrator) land(vm *ledger.VM, seen *moveSeen, discard bool) {
	mig := vm.Moving()
	mg.askToLand(vm, seen, Land{VM: vm.ID, N: mig.N, Host: mig.To, Boot: mig.ToBoot, Discard: discard})
}

// askToLand asks one end of a migration, again and again, and tells when that does not help.
func (mg *migrator) askToLand(vm *ledger.VM, seen *moveSeen, act Land) {
	if seen.tried.IsZero() {
		seen.tried = mg.now
	}
	if mg.now.Sub(seen.tried) > mg.cfg.UnknownAfter {
		what := "let it run there"
		if act.Discard {
			what = "end the copy there, which is not the VM"
		}
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration left it on %s, paused, and %s does not %s: %s; it is tried again and again", act.Host, act.Host, what, cmp.Or(seen.refused, "it does not answer"))})
	}
	every := askEvery
	if mg.now.Sub(seen.tried) > mg.cfg.UnknownAfter {
		every = moveEvery
	}
	if left := every - mg.now.Sub(seen.landed); !seen.landed.IsZero() && left > 0 {
		mg.wake(left)
		return
	}
	if mg.begin(act) {
		seen.landed = mg.now
	}
}

// concludeMove ends a migration that is not at work any more by what both ends say.
func (mg *migrator) concludeMove(s *ledger.State, vm *ledger.VM, seen *moveSeen) {
	mig := vm.Moving()
	since := later(seen.over, seen.changed)
	from := mg.sayAt(s, vm.ID, mig.From, mig.FromBoot, since)
	to := mg.sayAt(s, vm.ID, mig.To, mig.ToBoot, since)
	over := ledger.EndMigration{VM: vm.ID, N: mig.N, Result: ledger.MoveFailed, Detail: cmp.Or(seen.detail, "it is where it was"), Absent: to.absent, At: mg.now}
	if known := from.known && to.known; known {
		seen.unknown = time.Time{}
	} else if seen.unknown.IsZero() {
		seen.unknown = mg.now
	}
	gaveAway := from.has == haven.No && (seen.arrived || from.info.Standing() == haven.StandingMoved)
	stays := from.stranded() && !seen.arrived && !seen.ran
	switch {
	case !from.known || !to.known:
		if mg.now.Sub(seen.unknown) > mg.cfg.UnknownAfter {
			mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it was on its way from %s to %s, and not both have said who has it", mig.From, mig.To)})
		}
	case to.copied() && gaveAway && !seen.ran:
		mg.land(vm, seen, false)
	case to.copied() && (from.has == haven.No || from.runs() || stays) && !seen.ran:
		mg.land(vm, seen, true)
	case from.runs() && to.runs():
		mg.locations.runsTwice(s, vm)
	case to.runs() && from.has == haven.No, gaveAway && to.has == haven.No && to.info.State != "" && (seen.arrived || mg.locations.cameIn(vm)):
		// What arrived may have ended since. As its owner the target says whether its user wanted that.
		mg.propose(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.To, Boot: mig.ToBoot, Absent: from.absent, At: mg.now})
		mg.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, About: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s runs on %s now", vm.Name, mig.To)})
		mg.wake(time.Millisecond)
	case stays && to.has == haven.No && s.Boots(mig.To, mig.ToBoot) && to.info.Reason != "shutdown" && to.info.Reason != "crashed": // It never ran there.
		mg.askToLand(vm, seen, Land{VM: vm.ID, N: mig.N, Host: mig.From, Boot: mig.FromBoot})
	case from.has == haven.Yes && to.has == haven.No && !from.stranded() && (from.runs() || mg.now.Sub(seen.over) > mg.cfg.UnknownAfter):
		if mg.unwanted(s, vm) != "" {
			over.Result = ledger.MoveCancelled
		}
		mg.moveFailed(vm, over)
	case from.has == haven.No && to.has == haven.No:
		over.Result, over.Detail = ledger.MoveLost, cmp.Or(seen.detail, "neither end has it any more")
		mg.lostOnTheWay(s, vm, over, from.info, seen.arrived || mg.locations.cameIn(vm))
	case from.stranded() && to.has == haven.No && mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration is over, and left it on %s: %s; it may have run on %s since. Destroy it and start it anew, or resume it if you know that it did not", mig.From, from, mig.To)})
	case from.info.State != haven.VMMigrating && mg.now.Sub(since) > mg.cfg.UnknownAfter:
		mg.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration is over, and both ends have something of it: %s: %s, %s: %s; when one is gone, Haven goes on", mig.From, from, mig.To, to)})
	}
}

// lostOnTheWay deals with a VM that neither end of its migration has: an end died
// with it, or its guest shut down. The source may have no definition of it any more.
func (mg *migrator) lostOnTheWay(s *ledger.State, vm *ledger.VM, over ledger.EndMigration, info haven.VMInfo, cameIn bool) {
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
		mg.locations.leave(vm, fmt.Sprintf("it was migrated away from %s, and was seen on no host of the cluster since; it may run outside", vm.Owner))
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

// unwanted says why a migration that is under way is to be given up, or nothing.
func (mg *migrator) unwanted(s *ledger.State, vm *ledger.VM) string {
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

// withdrawn says whether what a migration was for is certainly over.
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

// forgetMoves drops what is remembered of VMs that are no more.
func (mg *migrator) forgetMoves(s *ledger.State) {
	maps.DeleteFunc(mg.lastBlocked, func(_ haven.VMID, at time.Time) bool { return mg.now.Sub(at) > immobileFor })
	for id := range mg.progress {
		if vm := s.VMs[id]; vm == nil || vm.Migration == nil {
			delete(mg.progress, id)
			delete(mg.lastDeferred, id)
		}
	}
}
