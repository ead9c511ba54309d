package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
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

// journeys is what this master remembers of planned work. All of it can be learnt again.
type journeys struct {
	moves    map[haven.VMID]*moveSeen
	deferred map[haven.VMID]time.Time   // when it was written last why a VM does not move
	immobile map[haven.VMID]time.Time   // when it was found last that a VM cannot move, for whatever reason
	leaving  map[haven.HostID]time.Time // since when a host has been shutting down
	downs    map[haven.VMID]*downSeen
	rested   map[haven.VMID]time.Time // since when nothing has needed the record of a passenger
	lingers  map[haven.VMID]time.Time // when people are told that a passenger's autostart is still off
}

func newJourneys() journeys {
	return journeys{
		moves: map[haven.VMID]*moveSeen{}, deferred: map[haven.VMID]time.Time{}, immobile: map[haven.VMID]time.Time{}, leaving: map[haven.HostID]time.Time{}, downs: map[haven.VMID]*downSeen{},
	}
}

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
func (m *Machine) moveOf(vm *ledger.VM) *moveSeen {
	seen := m.moves[vm.ID]
	if seen == nil || seen.n != vm.Migration.N {
		seen = &moveSeen{n: vm.Migration.N, since: m.now}
		m.moves[vm.ID] = seen
	}
	return seen
}

// moveAnswered takes in what the source of a migration says.
func (m *Machine) moveAnswered(s *ledger.State, act Move, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil || vm.Moving() == nil || vm.Moving().N != act.N || d.Err != nil || d.Migration == nil || d.Migration.N != act.N {
		return
	}
	seen := m.moveOf(vm)
	seen.heard, seen.detail = m.now, d.Migration.Detail
	if d.Migration.State == haven.MigrationOver && seen.over.IsZero() {
		seen.over, seen.arrived = m.now, d.Migration.Arrived
		m.wake(time.Millisecond)
	}
}

// landDone takes in whether a target did something about what it has.
func (m *Machine) landDone(s *ledger.State, act Land, d Done) {
	vm := s.VMs[act.VM]
	if vm == nil || vm.Moving() == nil || vm.Moving().N != act.N {
		return
	}
	seen := m.moveOf(vm)
	if d.Err != nil {
		seen.refused = d.Err.Error()
		return
	}
	seen.changed, seen.refused = m.now, ""
	m.wake(time.Millisecond)
}

// follow takes a migration that is under way a step further. Until both ends have
// said who has the VM, nobody starts it, and nobody calls it lost (P1).
func (m *Machine) follow(s *ledger.State, vm *ledger.VM) {
	mig, seen := vm.Moving(), m.moveOf(vm)
	every := moveEvery
	if info, _ := m.latest(mig.To).Find(vm.ID); info.State == haven.VMRunning {
		every, seen.ran = askEvery, true // it has arrived: its source will say so in a moment
	} else if stopped := info.Standing(); stopped == haven.StandingIOError || stopped == haven.StandingHung {
		seen.ran = true
	}
	if seen.over.IsZero() && !s.Boots(mig.From, mig.FromBoot) {
		seen.over = m.now // It is proved off: it says nothing more, and has nothing.
	}
	if seen.over.IsZero() && (seen.asked.IsZero() || m.now.Sub(seen.asked) >= every) {
		if m.begin(Move{VM: vm.ID, Epoch: vm.Epoch, N: mig.N, From: mig.From, To: mig.To, Cancel: m.unwanted(s, vm)}) {
			seen.asked = m.now
		}
	}
	m.wake(every)
	if m.in.Hosts[mig.From].Inventory.Has(vm.ID) == haven.Yes {
		m.there[vm.ID] = m.now
	}
	if seen.over.IsZero() {
		if silent := m.now.Sub(later(seen.heard, seen.since)); silent > m.cfg.UnknownAfter {
			m.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it is on its way from %s to %s, and %s does not say how that stands", mig.From, mig.To, mig.From)})
		} else if vm.Hold.Reason == haven.HoldMigrating {
			m.holdVM(vm, haven.Hold{})
		}
		return
	}
	m.concludeMove(s, vm, seen)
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
func (m *Machine) sayAt(s *ledger.State, vm haven.VMID, host haven.HostID, boot haven.BootID, since time.Time) end {
	if !s.Boots(host, boot) {
		return end{known: true, has: haven.No}
	}
	inv, ok := m.ask(host, since)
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
func (m *Machine) land(vm *ledger.VM, seen *moveSeen, discard bool) {
	mig := vm.Moving()
	m.askToLand(vm, seen, Land{VM: vm.ID, N: mig.N, Host: mig.To, Boot: mig.ToBoot, Discard: discard})
}

// askToLand asks one end of a migration, again and again, and tells when that does not help.
func (m *Machine) askToLand(vm *ledger.VM, seen *moveSeen, act Land) {
	if seen.tried.IsZero() {
		seen.tried = m.now
	}
	if m.now.Sub(seen.tried) > m.cfg.UnknownAfter {
		what := "let it run there"
		if act.Discard {
			what = "end the copy there, which is not the VM"
		}
		m.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration left it on %s, paused, and %s does not %s: %s; it is tried again and again", act.Host, act.Host, what, cmp.Or(seen.refused, "it does not answer"))})
	}
	every := askEvery
	if m.now.Sub(seen.tried) > m.cfg.UnknownAfter {
		every = moveEvery
	}
	if left := every - m.now.Sub(seen.landed); !seen.landed.IsZero() && left > 0 {
		m.wake(left)
		return
	}
	if m.begin(act) {
		seen.landed = m.now
	}
}

// concludeMove ends a migration that is not at work any more by what both ends say.
func (m *Machine) concludeMove(s *ledger.State, vm *ledger.VM, seen *moveSeen) {
	mig := vm.Moving()
	since := later(seen.over, seen.changed)
	from := m.sayAt(s, vm.ID, mig.From, mig.FromBoot, since)
	to := m.sayAt(s, vm.ID, mig.To, mig.ToBoot, since)
	over := ledger.EndMigration{VM: vm.ID, N: mig.N, Result: ledger.MoveFailed, Detail: cmp.Or(seen.detail, "it is where it was"), Absent: to.absent, At: m.now}
	if known := from.known && to.known; known {
		seen.unknown = time.Time{}
	} else if seen.unknown.IsZero() {
		seen.unknown = m.now
	}
	gaveAway := from.has == haven.No && (seen.arrived || from.info.Standing() == haven.StandingMoved)
	stays := from.stranded() && !seen.arrived && !seen.ran
	switch {
	case !from.known || !to.known:
		if m.now.Sub(seen.unknown) > m.cfg.UnknownAfter {
			m.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("it was on its way from %s to %s, and not both have said who has it", mig.From, mig.To)})
		}
	case to.copied() && gaveAway && !seen.ran:
		m.land(vm, seen, false)
	case to.copied() && (from.has == haven.No || from.runs() || stays) && !seen.ran:
		m.land(vm, seen, true)
	case from.runs() && to.runs():
		m.runsTwice(s, vm)
	case to.runs() && from.has == haven.No, gaveAway && to.has == haven.No && to.info.State != "" && (seen.arrived || m.cameIn(vm)):
		// What arrived may have ended since. As its owner the target says whether its user wanted that.
		m.propose(ledger.MoveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.To, Boot: mig.ToBoot, Absent: from.absent, At: m.now})
		m.notice(Notice{Kind: "vm-moved", Host: mig.To, VM: vm.ID, About: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s runs on %s now", vm.Name, mig.To)})
		m.wake(time.Millisecond)
	case stays && to.has == haven.No && s.Boots(mig.To, mig.ToBoot) && to.info.Reason != "shutdown" && to.info.Reason != "crashed": // It never ran there.
		m.askToLand(vm, seen, Land{VM: vm.ID, N: mig.N, Host: mig.From, Boot: mig.FromBoot})
	case from.has == haven.Yes && to.has == haven.No && !from.stranded() && (from.runs() || m.now.Sub(seen.over) > m.cfg.UnknownAfter):
		if m.unwanted(s, vm) != "" {
			over.Result = ledger.MoveCancelled
		}
		m.moveFailed(vm, over)
	case from.has == haven.No && to.has == haven.No:
		over.Result, over.Detail = ledger.MoveLost, cmp.Or(seen.detail, "neither end has it any more")
		m.lostOnTheWay(s, vm, over, from.info, seen.arrived || m.cameIn(vm))
	case from.stranded() && to.has == haven.No && m.now.Sub(since) > m.cfg.UnknownAfter:
		m.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration is over, and left it on %s: %s; it may have run on %s since. Destroy it and start it anew, or resume it if you know that it did not", mig.From, from, mig.To)})
	case from.info.State != haven.VMMigrating && m.now.Sub(since) > m.cfg.UnknownAfter:
		m.holdVM(vm, haven.Hold{Reason: haven.HoldMigrating, Detail: fmt.Sprintf("its migration is over, and both ends have something of it: %s: %s, %s: %s; when one is gone, Haven goes on", mig.From, from, mig.To, to)})
	}
}

// lostOnTheWay deals with a VM that neither end of its migration has: an end died
// with it, or its guest shut down. The source may have no definition of it any more.
func (m *Machine) lostOnTheWay(s *ledger.State, vm *ledger.VM, over ledger.EndMigration, info haven.VMInfo, cameIn bool) {
	mig := vm.Moving()
	if hung := cmp.Or(m.in.Hosts[mig.From].Hung, m.in.Hosts[mig.To].Hung); hung != "" {
		m.holdVM(vm, mayWrite(hung))
		return
	}
	m.moveFailed(vm, over)
	if !s.Boots(mig.From, mig.FromBoot) {
		return // It went down with its host, and what becomes of those VMs is decided for all of them.
	}
	if info.Standing() == haven.StandingMoved && !cameIn { // Somebody was quicker, and took it elsewhere by hand.
		m.leave(vm, fmt.Sprintf("it was migrated away from %s, and was seen on no host of the cluster since; it may run outside", vm.Owner))
		return
	}
	free := ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.From, Boot: mig.FromBoot, At: m.now, Detail: "lost in migration: no host has it"}
	if info.Standing() == haven.StandingStopped {
		if !m.wasReleased(s, vm, m.in.Hosts[mig.From]) {
			m.propose(ledger.ObserveVM{VM: vm.ID, Epoch: vm.Epoch, Host: mig.From, Boot: mig.FromBoot, Desired: ledger.DesiredStopped})
			return
		}
		free.By, free.Detail = ledger.FreedByStop, "Haven had its guest shut down, and it ended before it could move"
	}
	m.propose(free)
}

func (m *Machine) moveFailed(vm *ledger.VM, over ledger.EndMigration) {
	m.propose(over)
	if vm.Move != nil && vm.Moving().Errand.Cause == ledger.MoveOperator && over.Result != ledger.MoveCancelled {
		// Who asked for one VM sees that it failed, and decides.
		m.propose(ledger.AskMove{VM: vm.ID, Cancel: true, Wish: ledger.MoveWish{By: string(m.in.Self), At: m.now}})
	}
	m.wake(time.Millisecond)
	if over.Result != ledger.MoveCancelled {
		mig := vm.Moving()
		m.notice(Notice{Kind: "vm-move-failed", Alarm: true, Host: mig.From, VM: vm.ID, About: fmt.Sprint(mig.N), Text: fmt.Sprintf("%s did not move to %s: %s", vm.Name, mig.To, over.Detail)})
	}
}

// unwanted says why a migration that is under way is to be given up, or nothing.
func (m *Machine) unwanted(s *ledger.State, vm *ledger.VM) string {
	mig := vm.Moving()
	target := s.Hosts[mig.To]
	switch {
	case !s.Boots(mig.To, mig.ToBoot):
		return "its target is gone"
	case m.in.Hosts[mig.To].Leave != haven.LeaveNone:
		return "its target is leaving"
	case target.Maintenance != nil:
		return "its target is in maintenance by " + target.Maintenance.By
	case s.Disarm != nil && s.Disarm.Now:
		return "recovery is disarmed by " + s.Disarm.By
	case m.withdrawn(s, vm, mig):
		return "it is not wanted any more"
	}
	return ""
}

// withdrawn says whether what a migration was for is certainly over.
func (m *Machine) withdrawn(s *ledger.State, vm *ledger.VM, mig *ledger.Migration) bool {
	source := s.Hosts[mig.From]
	switch mig.Errand.Cause {
	case ledger.MoveOperator:
		return vm.Move == nil || !vm.Move.At.Equal(mig.Errand.Since)
	case ledger.MoveMaintenance:
		return source.Maintenance == nil || source.Maintenance.VMs != ledger.MaintenanceMigrate
	case ledger.MoveShutdown:
		view := m.in.Hosts[mig.From]
		return view.Connected && view.Leave == haven.LeaveNone
	case ledger.MoveBack:
		return vm.Left == nil
	}
	return false
}

// errand is what a VM is to leave its host for, if it is.
func (m *Machine) errand(s *ledger.State, vm *ledger.VM) (want errand, ok bool) {
	h := s.Hosts[vm.Owner]
	w := h.Maintenance
	empties := w.Covers(vm) && w.VMs == ledger.MaintenanceMigrate
	switch {
	case m.in.Hosts[h.ID].Leave == haven.LeaveShutdown && m.cfg.OnShutdown[h.ID] == ShutdownMigrate && !vm.Passenger:
		return errand{ledger.Errand{Cause: ledger.MoveShutdown, Since: h.RegisteredAt}, ""}, true
	case vm.Move != nil && (!empties || vm.Move.At.After(w.At)): // An older wish, maybe one that cannot be met, does not keep it here.
		return errand{ledger.Errand{Cause: ledger.MoveOperator, Since: vm.Move.At, By: vm.Move.By, Reason: vm.Move.Reason}, vm.Move.To}, true
	case empties:
		return errand{ledger.Errand{Cause: ledger.MoveMaintenance, Since: w.At, By: w.By, Reason: w.Reason}, ""}, true
	case vm.Left != nil && m.takesBack(s, vm.Left.Host):
		return errand{ledger.Errand{Cause: ledger.MoveBack, Since: vm.Left.At}, vm.Left.Host}, true
	}
	return errand{}, false
}

// errand is why a VM moves, and to where; no host: any.
type errand struct {
	ledger.Errand
	to haven.HostID
}

// takesBack says whether a host that VMs left for planned work takes VMs again.
func (m *Machine) takesBack(s *ledger.State, id haven.HostID) bool {
	h, view := s.Hosts[id], m.in.Hosts[id]
	since := m.healthy[id]
	return h != nil && refuses(s, h, view) == "" && !since.IsZero() && m.now.Sub(since) >= m.cfg.ReturnAfter
}

// leaver is a VM that is to move and has not begun to.
type leaver struct {
	vm   *ledger.VM
	want errand
}

// moveAll begins the migrations for which there is room, those of the highest
// priority first.
func (m *Machine) moveAll(s *ledger.State) {
	flying := map[haven.HostID]int{}
	total := 0
	var all []leaver
	for _, id := range m.vmIDs {
		vm := s.VMs[id]
		if mig := vm.Moving(); mig != nil {
			flying[mig.From]++
			flying[mig.To]++
			total++
		} else if want, ok := m.errand(s, vm); !ok {
			continue
		} else if why := m.busy(vm); why != "" {
			m.deferMove(leaver{vm, want}, why)
		} else if m.mayMove(s, vm, want) {
			all = append(all, leaver{vm, want})
		}
	}
	if len(all) == 0 || s.Disarm != nil || len(s.AwaitedHosts()) > 0 || m.ordersNow() {
		return
	}
	slices.SortStableFunc(all, func(a, b leaver) int {
		return cmp.Compare(s.PolicyOf(a.vm).Priority.Rank(), s.PolicyOf(b.vm).Priority.Rank())
	})
	for i, p := range m.planMoves(s, all, flying) {
		l := all[i]
		switch {
		case p.Host == "" && p.Hold != "":
			m.deferMove(l, p.Hold+": "+p.Why)
		case p.Host == "" || total >= m.cfg.MovesTotal || flying[l.vm.Owner] >= m.cfg.MovesPerHost || flying[p.Host] >= m.cfg.MovesPerHost:
			m.wake(time.Second) // in its turn
		default:
			flying[l.vm.Owner]++
			flying[p.Host]++
			total++
			m.beginMove(s, l, p)
		}
	}
}

// ordersNow says whether this step gives VMs to hosts, which the ledger does not show yet.
// The next one does.
func (m *Machine) ordersNow() bool {
	return slices.ContainsFunc(m.out.Commands, func(c ledger.Command) bool {
		switch c.(type) {
		case ledger.CommitOrder, ledger.MoveVM:
			return true
		}
		return false
	})
}

// setsOut says whether this step has a VM begin to move, which the ledger does not show yet.
func (m *Machine) setsOut(id haven.VMID) bool {
	return slices.ContainsFunc(m.out.Commands, func(c ledger.Command) bool {
		begin, ok := c.(ledger.BeginMigration)
		return ok && begin.VM == id
	})
}

// mayMove says whether a VM that is to move can be asked to now.
func (m *Machine) mayMove(s *ledger.State, vm *ledger.VM, want errand) bool {
	view := m.in.Hosts[vm.Owner]
	info, listed := view.Inventory.Find(vm.ID)
	switch {
	case vm.Phase != ledger.PhaseOwned || vm.Desired != ledger.DesiredRunning || vm.Migrating || m.twice[vm.ID]:
		return false
	case !s.Boots(vm.Owner, vm.OwnerBoot) || !view.Connected || !listed || info.State != haven.VMRunning:
		return false
	case m.exhausted(vm, want.Errand):
		return false
	}
	last := vm.Migration
	if last == nil || last.Result != ledger.MoveFailed || !last.Errand.Same(want.Errand) {
		return true
	}
	seen := m.moveOf(vm)
	if seen.ended.IsZero() {
		seen.ended = m.now
	}
	if left := time.Duration(last.Tries)*movePause - m.now.Sub(seen.ended); left > 0 {
		m.wake(left)
		return false
	}
	return true
}

// busy says why a VM that is on its host is not to be moved at this moment, whoever wants it.
func (m *Machine) busy(vm *ledger.VM) string {
	info, _ := m.in.Hosts[vm.Owner].Inventory.Find(vm.ID)
	if vm.Phase != ledger.PhaseOwned || vm.Desired != ledger.DesiredRunning || vm.Migrating {
		return ""
	}
	r, treated := vm.Treated()
	switch {
	case info.State == haven.VMPaused:
		return "paused: a VM that arrives is let run, and this one is paused; virsh resume or virsh shutdown ends that"
	case info.State != haven.VMRunning:
		return ""
	case m.askedDown(vm):
		// Its new host would take its end for its user's wish.
		return "going down: its guest was asked to shut down; if it does not, it moves later"
	case treated:
		return fmt.Sprintf("treated: %s for %s is under way", r.Do, r.For)
	}
	return ""
}

// exhausted says whether an errand was given up for a VM.
func (m *Machine) exhausted(vm *ledger.VM, e ledger.Errand) bool {
	last := vm.Migration
	if last == nil || !last.Errand.Same(e) || last.Result != ledger.MoveFailed && last.Result != ledger.MoveWaits {
		return false
	}
	return last.Tries >= moveTries
}

// planMoves asks the planner for all VMs at once. What they wait for now is a slot
// on the target, not a start.
func (m *Machine) planMoves(s *ledger.State, all []leaver, flying map[haven.HostID]int) []vmrestart.Placement {
	hosts := Candidates(s, m.in, m.cfg)
	left := m.room(s, "")
	for i := range hosts {
		if free, ok := left[hosts[i].ID]; ok {
			hosts[i].FreeMiB = free // VMs that are down come first
		}
		hosts[i].Starting, hosts[i].Slow = flying[hosts[i].ID], true
		if hosts[i].Refuses == "" && !m.in.Hosts[hosts[i].ID].Inventory.Complete {
			// After a boot its agent is there first. One failure would end an operator's wish.
			hosts[i].Refuses = "its VM manager does not answer in full"
		}
	}
	vms := make([]vmrestart.PlanVM, len(all))
	fixed := map[int]vmrestart.Placement{}
	for i, l := range all {
		leaving(s, hosts, l.vm)
		vms[i] = wantedLive(s, l.vm, m.cfg)
		if last := l.vm.Migration; last != nil && last.Result == ledger.MoveFailed && last.Errand.Same(l.want.Errand) {
			vms[i].Failed = map[haven.HostID]int{last.To: 1}
		}
		targets := m.targets(hosts, l, vms[i].Allowed)
		if len(targets) == 0 {
			vms[i].Priority = haven.PriorityOff
			fixed[i] = vmrestart.Placement{VM: l.vm.ID, Hold: haven.HoldNoHost, Why: cmp.Or(vms[i].AllowedWhy, bound(l, vms[i].Allowed))}
			continue
		}
		vms[i].AllowedWhy = ""
		if vms[i].Allowed = targets; vms[i].Priority == haven.PriorityOff {
			vms[i].Priority = haven.PriorityLowest // Haven does not start it, and may move it
		}
	}
	placed := vmrestart.Plan(vms, hosts, vmrestart.PlanLimits{StartsPerHost: m.cfg.MovesPerHost, VCPURatio: m.cfg.Limits.VCPURatio})
	for i, p := range fixed {
		placed[i] = p
	}
	stayTogether(vms, placed)
	return placed
}

// stayTogether has no VM leave without those that it is strictly kept together with: when
// one of them finds no host, the others stay, too.
func stayTogether(vms []vmrestart.PlanVM, placed []vmrestart.Placement) {
	for range vms { // a VM may be in several groups, so one that stays may keep others
		stays := map[vmrestart.PlanGroup]int{}
		for i, p := range placed {
			for _, g := range vms[i].Groups {
				if _, known := stays[g]; !known && g.Strict && !g.Apart && p.Host == "" && p.Hold != "" {
					stays[g] = i
				}
			}
		}
		changed := false
		for i, p := range placed {
			for _, g := range vms[i].Groups {
				if mate, ok := stays[g]; ok && p.Host != "" {
					placed[i] = vmrestart.Placement{VM: p.VM, Hold: placed[mate].Hold, Why: fmt.Sprintf("%s, group %s, which it is kept together with, stays: %s", vms[mate].Name, g.Name, placed[mate].Why)}
					changed = true
					break
				}
			}
		}
		if !changed {
			return
		}
	}
}

// targets are the hosts to which a VM may move at all.
func (m *Machine) targets(hosts []vmrestart.PlanHost, l leaver, allowed []haven.HostID) []haven.HostID {
	var all []haven.HostID
	for _, h := range hosts {
		if h.ID != l.vm.Owner && (l.want.to == "" || l.want.to == h.ID) && (len(allowed) == 0 || slices.Contains(allowed, h.ID)) {
			all = append(all, h.ID)
		}
	}
	return all
}

// bound says why there is no host at all to which a VM may move.
func bound(l leaver, allowed []haven.HostID) string {
	if l.want.to != "" {
		return fmt.Sprintf("%s is not one of the hosts on which it may run", l.want.to)
	}
	return fmt.Sprintf("it may run on %v only", allowed)
}

// deferMove records why a VM does not move, once for each kind of reason.
func (m *Machine) deferMove(l leaver, why string) {
	last := l.vm.Migration
	m.immobile[l.vm.ID] = m.now
	m.wake(time.Second)
	kind, _, _ := strings.Cut(why, ":")
	if last != nil && last.Result == ledger.MoveWaits && last.Errand.Same(l.want.Errand) {
		was, _, _ := strings.Cut(last.Detail, ":")
		if at, told := m.deferred[l.vm.ID]; was == kind || told && m.now.Sub(at) < deferredEvery {
			return
		}
	}
	m.deferred[l.vm.ID] = m.now
	m.propose(ledger.DeferMigration{VM: l.vm.ID, Epoch: l.vm.Epoch, Errand: l.want.Errand, Detail: why, At: m.now})
	m.notice(Notice{Kind: "vm-move-waits", Host: l.vm.Owner, VM: l.vm.ID, About: kind, Text: fmt.Sprintf("%s is to leave %s and does not: %s", l.vm.Name, l.vm.Owner, why)})
}

// beginMove records a migration. Its source is asked when the ledger has it (P7).
func (m *Machine) beginMove(s *ledger.State, l leaver, p vmrestart.Placement) {
	vm, n := l.vm, 1
	if vm.Migration != nil {
		n = vm.Migration.N + 1
	}
	returns := m.cfg.Failback && (l.want.Cause == ledger.MoveMaintenance || l.want.Cause == ledger.MoveShutdown)
	m.propose(ledger.BeginMigration{VM: vm.ID, Epoch: vm.Epoch, Migration: ledger.Migration{
		N: n, From: vm.Owner, FromBoot: vm.OwnerBoot, To: p.Host, ToBoot: s.Hosts[p.Host].Boot, Term: m.in.Term,
		Errand: l.want.Errand, Returns: returns, BegunAt: m.now,
	}})
	m.notice(Notice{Kind: "vm-moves", Host: p.Host, VM: vm.ID, About: fmt.Sprint(n), Text: fmt.Sprintf("%s moves from %s to %s: %s", vm.Name, vm.Owner, p.Host, p.Why)})
	m.wake(time.Millisecond)
}

// forgetMoves drops what is remembered of VMs that are no more.
func (m *Machine) forgetMoves(s *ledger.State) {
	maps.DeleteFunc(m.immobile, func(_ haven.VMID, at time.Time) bool { return m.now.Sub(at) > immobileFor })
	for id := range m.moves {
		if vm := s.VMs[id]; vm == nil || vm.Migration == nil {
			delete(m.moves, id)
			delete(m.deferred, id)
		}
	}
}
