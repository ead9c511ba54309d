package recovery

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// queued is a VM that may be given to a host now, with the hosts' confirmations that they do not
// have it.
type queued struct {
	vm     *ledger.VM
	turn   vmrestart.Turn
	absent []ledger.Absence
}

// planAtOnce is how many VMs are planned together: those of dozens of hosts. After a power
// cut of a large room a plan for all would take seconds, and a few of them are started by it.
const planAtOnce = 1024

// step finds hosts for the freed VMs and orders their starts.
func (rs *restarter) step(s *ledger.State) {
	var queue []queued
	for _, turn := range rs.turns(s) {
		vm := s.VMs[turn.VM]
		if absent, ok := rs.ready(s, vm, turn); ok && !rs.groupIsMigrating(s, vm) {
			queue = append(queue, queued{vm, turn, absent})
		}
	}
	if len(queue) > planAtOnce && rs.startsLeft(s) == 0 {
		rs.wake(200 * time.Millisecond)
		return
	}
	// Those behind have their turn when nobody before them can be started. Who only waits for a
	// busy host is planned again with them, and so keeps its room.
	var head, waiting []queued
	for taken := false; len(queue) > 0 && !taken && len(waiting) < planAtOnce; {
		head, queue = headOf(s, queue, planAtOnce)
		taken, waiting = rs.placeTogether(s, append(waiting, head...))
	}
}

// headOf takes the first n of a queue, by priority, and all that are strictly kept together
// with one of them: a host must have room for such a group as a whole.
func headOf(s *ledger.State, queue []queued, n int) (head, rest []queued) {
	if len(queue) <= n {
		return queue, nil
	}
	slices.SortStableFunc(queue, func(a, b queued) int { return cmp.Compare(a.turn.Priority.Rank(), b.turn.Priority.Rank()) })
	head, rest = slices.Clone(queue[:n]), queue[n:]
	groups := map[vmrestart.PlanGroup]bool{}
	for looked, known := 0, 0; ; known = len(groups) {
		for ; looked < len(head); looked++ {
			for _, g := range keptTogether(s, head[looked].vm) {
				groups[g] = true
			}
		}
		if len(groups) == known {
			return head, rest
		}
		rest = slices.DeleteFunc(rest, func(q queued) bool {
			mate := slices.ContainsFunc(keptTogether(s, q.vm), func(g vmrestart.PlanGroup) bool { return groups[g] })
			if mate {
				head = append(head, q)
			}
			return mate
		})
	}
}

// keptTogether are the groups of a VM whose members must be on one host.
func keptTogether(s *ledger.State, vm *ledger.VM) []vmrestart.PlanGroup {
	return slices.DeleteFunc(groupsOf(s, vm), func(g vmrestart.PlanGroup) bool { return g.Apart || !g.Strict })
}

// placeTogether plans a batch of VMs and orders as many as may start now. It returns whether any
// got a host, and those that wait for a busy one.
func (rs *restarter) placeTogether(s *ledger.State, queue []queued) (taken bool, waiting []queued) {
	vms, byID := make([]vmrestart.PlanVM, len(queue)), make(map[haven.VMID]queued, len(queue))
	for i, q := range queue {
		vms[i], byID[q.vm.ID] = rs.wanted(s, q.vm), q
		vms[i].Priority = q.turn.Priority
	}
	left := rs.startsLeft(s)
	hosts := asMoved(s, Candidates(s, rs.in, rs.cfg), rs.out.Commands)
	for _, p := range vmrestart.Plan(vms, rs.placement.withDisks(s, vms, hosts), rs.cfg.Limits) {
		q := byID[p.VM]
		taken = taken || p.Host != ""
		if p.Host == "" && p.Hold == "" {
			waiting = append(waiting, q)
		}
		if p.Host != "" && left > 0 {
			left--
			rs.reportSkipped(s, q.vm, q.turn)
			rs.order(s, q.vm, p, q.absent)
			continue
		}
		if p.Host == "" && p.Hold != "" {
			rs.holdVM(q.vm, haven.Hold{Reason: p.Hold, Detail: p.Why})
		}
		rs.wake(200 * time.Millisecond)
	}
	return taken, waiting
}

// groupIsMigrating reports whether a VM must wait because a member of its strict affinity group is
// migrating, so that the group's host is not known yet.
func (rs *restarter) groupIsMigrating(s *ledger.State, vm *ledger.VM) bool {
	mine := keptTogether(s, vm)
	if len(mine) == 0 {
		return false
	}
	for _, id := range rs.vmIDs {
		mate := s.VMs[id]
		mig := mate.Moving()
		if id == vm.ID || mig == nil || mate.Phase != ledger.PhaseOwned || !slices.ContainsFunc(groupsOf(s, mate), func(g vmrestart.PlanGroup) bool { return slices.Contains(mine, g) }) {
			continue
		}
		if rs.now.Sub(rs.migrations.progressOf(mate).since) > rs.cfg.UnknownAfter {
			rs.holdVM(vm, haven.Hold{Reason: haven.HoldNoHost, Detail: fmt.Sprintf("%s, which it is kept together with, is on its way from %s to %s", mate.Name, mig.From, mig.To)})
		}
		rs.wake(200 * time.Millisecond)
		return true
	}
	return false
}

// wanted describes a VM that is to start now, for the planner.
func (rs *restarter) wanted(s *ledger.State, vm *ledger.VM) vmrestart.PlanVM {
	want := Wanted(s, vm, rs.cfg)
	want.Lacks = rs.placement.lacks(s, vm)
	if nextTryOf(vm, *s.PolicyOf(vm).RestartsInPlace, rs.now).inPlace {
		want.Preferred = []haven.HostID{vm.Owner}
	} else {
		want.Failed = rs.failures(vm)
	}
	rs.placement.tryAnyway(vm, &want)
	return want
}

// startsLeft returns how many more starts may be in flight in the cluster. A start on a host that
// does not answer is not counted, because it may last long.
func (rs *restarter) startsLeft(s *ledger.State) int {
	if rs.cfg.StartsTotal <= 0 {
		return math.MaxInt
	}
	left := rs.cfg.StartsTotal
	for _, vm := range s.VMs {
		if vm.Phase == ledger.PhaseOrdered && rs.in.Hosts[vm.Owner].Connected {
			left--
		}
	}
	return max(0, left)
}

// due reports whether a freed VM waits only for the hosts to confirm that they do not have it.
func (rs *restarter) due(s *ledger.State, vm *ledger.VM, turn vmrestart.Turn) bool {
	hold := haven.Hold{}
	switch {
	case s.Stopped(vm.Incident):
		hold = disarmed(s)
	case rs.inventories.surveyHosts(s).hold.Reason != "":
		hold = rs.inventories.surveyHosts(s).hold
	case s.Kept(vm):
		// An operator who powers a host off on purpose does not ask for its VMs to
		// be started elsewhere; he says so when he does.
		hold = maintenance(s.Hosts[vm.Freed.Host])
	default:
		hold = rs.contradictionHold(s, vm)
	}
	if hold.Reason != "" {
		rs.holdVM(vm, hold)
		return false
	}
	if rs.waitsForLastHost(s, vm) {
		return false
	}
	next := nextTryOf(vm, *s.PolicyOf(vm).RestartsInPlace, rs.now)
	if next.spent != "" || vm.GaveUp != nil {
		rs.giveUp(vm, next.spent)
		return false
	}
	if left := rs.pause(vm, next); left > 0 {
		if vm.Freed.By == ledger.FreedByGone { // No start failed, so nothing says yet why it waits.
			rs.holdVM(vm, haven.Hold{Reason: haven.HoldStartFailed, Detail: fmt.Sprintf("it ended by itself again (%s), and is started %s after that; at once with 'haven vm retry %s'", vm.Freed.Detail, next.pause, vm.Name)})
		}
		rs.wake(left)
		return false
	}
	if !turn.Start && rs.locations.elsewhere(vm) == "" {
		rs.holdForDependencies(vm, turn)
		return false
	}
	return true
}

// mayBeOutside gives up a VM whose host died while somebody was migrating it by hand, if no host of
// the cluster was the target. It may have arrived outside the cluster (P1).
func (vl *vmLocator) mayBeOutside(vm *ledger.VM) bool {
	died := vm.Freed.By == ledger.FreedByProof || vm.Freed.By == ledger.FreedByReboot
	if !died || !vm.Migrating || vm.Forgiven >= vm.Epoch || vl.reachedCluster(vm) {
		return false
	}
	vl.propose(ledger.GiveUpVM{VM: vm.ID, Epoch: vm.Epoch, Why: fmt.Sprintf("it was being migrated away from %s when that host died, and was seen on no other host of the cluster; it may run outside", vm.Owner), At: vl.now, Restored: true})
	return true
}

// ready reports whether a freed VM may be given to a host now, and returns the hosts'
// confirmations.
func (rs *restarter) ready(s *ledger.State, vm *ledger.VM, turn vmrestart.Turn) ([]ledger.Absence, bool) {
	dueSince := rs.inventories.markDue(vm.ID, rs.due(s, vm, turn))
	if dueSince.IsZero() {
		rs.locations.followManualStart(s, vm)
		return nil, false
	}
	said := rs.inventories.presenceOfFreed(s, vm)
	if rs.migrations.checkTarget(s, vm) {
		return nil, false
	}
	switch {
	case vm.Moving() != nil && s.NeverOrdered(vm):
		rs.migrations.lostWithSource(s, vm)
		return nil, false
	case len(said.silent) > 0 && rs.now.Sub(dueSince) > 2*rs.cfg.AbsenceAge:
		// A host that goes silent for a moment is not worth a hold.
		rs.holdVM(vm, haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: "no word that it is not there from " + someOf(said.silent) + rs.inventories.whyUnknown(s, vm.ID, said.silent) + rs.inventories.shutdownAdvice(said.silent)})
		return nil, false
	case !said.complete():
		return nil, false
	case len(said.present) == 1:
		rs.locations.adopt(s, vm, said, "already")
		return nil, false
	case len(said.present) > 1, rs.locations.mayBeOutside(vm):
		return nil, false
	}
	return said.absent, true
}

// someOf names the first few of some hosts: after a power cut each VM may wait for hundreds.
func someOf(hosts []haven.HostID) string {
	const few = 8
	if len(hosts) > few {
		return fmt.Sprintf("%v and %d more", hosts[:few], len(hosts)-few)
	}
	return fmt.Sprint(hosts)
}

// whyUnknown explains why a host that is alive cannot confirm that it lacks a VM, and what ends
// that (P9).
func (ic *inventoryCache) whyUnknown(s *ledger.State, id haven.VMID, silent []haven.HostID) string {
	for _, host := range silent {
		if slices.Contains(ic.startedByHand(s, s.Hosts[host]), id) {
			return fmt.Sprintf("; it was started by hand on %[1]s, whose agent does not run: start havend there; if the host is off, say so: haven fence confirm %[1]s --reason \"how you know\" --by NAME", host)
		}
		if info, ok := ic.replies[host].inv.Find(id); ok && info.State == haven.VMUnknown && info.Reason != "" {
			return fmt.Sprintf("; %s: %s", host, info.Reason)
		}
		if view := ic.in.Hosts[host]; view.Connected && !view.Inventory.Complete && view.Inventory.Why != "" {
			return fmt.Sprintf("; %s cannot tell which VMs it has (%s): start or restart libvirtd there, or power the host off", host, view.Inventory.Why)
		}
	}
	return ""
}

// followManualStart looks for a VM that Haven is not starting but that somebody started by hand.
// From then on it is protected on that host.
func (vl *vmLocator) followManualStart(s *ledger.State, vm *ledger.VM) {
	at := vl.copies[vm.ID]
	if len(at) != 1 {
		return
	}
	if info, _ := vl.in.Hosts[at[0]].Inventory.Find(vm.ID); info.State != haven.VMRunning {
		return // a copy that a migration left, for example
	}
	if said := vl.inventories.presenceOf(s, vm); said.complete() && slices.Equal(said.present, at) {
		vl.adopt(s, vm, said, "already")
	}
}

// contradictionHold returns the hold of a VM that a proof freed, while its host shows activity from
// the boot that was proved dead (P1). An order that was already sent cannot be recalled.
func (rs *restarter) contradictionHold(s *ledger.State, vm *ledger.VM) haven.Hold {
	hosts := []haven.HostID{vm.Freed.Host}
	if in := s.Incidents[vm.Incident]; in != nil {
		hosts = append(hosts, in.Host) // another host may have had it since, and failed
	}
	for _, id := range hosts {
		h, view := s.Hosts[id], rs.in.Hosts[id]
		switch {
		case h == nil || !h.ProvedDead() || view.Boot != h.Boot:
		case view.Hold.Reason == haven.HoldContradiction:
			return view.Hold
		case view.MayOutlive:
			return haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: fmt.Sprintf(
				"a beat of %s was read late, and may be younger than the proof of its death; it goes on when that beat stands still", id)}
		}
	}
	return haven.Hold{}
}

// order commits the order that gives a VM to a host.
func (rs *restarter) order(s *ledger.State, vm *ledger.VM, p vmrestart.Placement, absent []ledger.Absence) {
	h := s.Hosts[p.Host]
	epoch := vm.Epoch + 1
	o := haven.Order{
		ID: ledger.OrderID(vm.ID, epoch), VM: vm.ID, Name: vm.Name, Epoch: epoch, Incident: vm.Incident,
		Target: h.ID, TargetBoot: h.Boot, TargetState: h.State, Term: rs.in.Term,
		DefinitionSHA: vm.Definition.SHA, MemoryMiB: vm.MemoryMiB,
	}
	listed, roll := s.Fold(vm, absent)
	rs.propose(ledger.CommitOrder{Order: o, Absent: listed, Roll: roll, At: rs.now})
	rs.notice(Notice{Kind: "vm-ordered", Host: h.ID, VM: vm.ID, Incident: vm.Incident, About: fmt.Sprint(epoch), Text: fmt.Sprintf("%s goes to %s: %s", vm.Name, h.ID, p.Why)})
	rs.wake(time.Millisecond)
}

// sendEvery is how often an order that is out is sent, which also asks how it
// stands.
const sendEvery = time.Second

// followOrder follows an order until it ends. It stays with its target until the target reports the
// result or is proved dead.
func (rs *restarter) followOrder(s *ledger.State, vm *ledger.VM) {
	o := vm.Order
	h := s.Hosts[o.Target]
	if h == nil || h.ProvedDead() || h.Boot != o.TargetBoot || rs.reported(o.ID) {
		return
	}
	view := rs.in.Hosts[o.Target]
	for _, r := range view.Orders {
		if r.Order == o.ID && view.Connected && rs.report(s, vm, r) {
			return
		}
	}
	if view.Connected && view.Inventory.Has(vm.ID) == haven.Yes && !rs.awaitsNotes(vm, view) {
		rs.foundRunning(s, vm)
	}
	late := rs.now.Sub(rs.inventories.phaseSince(vm.ID)) > rs.cfg.UnknownAfter
	switch why := whyOrderUnknown(h, o, view, s.Generation); {
	case why != "" && (late || h.State != o.TargetState):
		rs.holdVM(vm, haven.Hold{Reason: haven.HoldOrderUnknown, Detail: fmt.Sprintf("order %s is at %s, %s", o.ID, o.Target, why)})
	case why == "" && vm.Hold.Reason == haven.HoldOrderUnknown:
		rs.holdVM(vm, haven.Hold{})
	}
	if h.State != o.TargetState {
		return // nobody is there who could take it
	}
	if last, ok := rs.lastSent[o.ID]; ok && rs.now.Sub(last) < sendEvery {
		rs.wake(sendEvery - rs.now.Sub(last))
		return
	}
	if rs.begin(Send{Order: o.ID, VM: vm.ID, Host: o.Target}) {
		rs.lastSent[o.ID] = rs.now
	}
}

// whyOrderUnknown returns why the status of an order is unknown, or nothing.
func whyOrderUnknown(h *ledger.Host, o *ledger.OrderRecord, view HostView, generation uint64) string {
	switch {
	case h.State != o.TargetState:
		// Nobody knows what the agent that had the order began, and a start that
		// waits in the VM manager shows nowhere.
		return "whose agent lost its data directory since; a start of the VM there by hand, or a reboot of the host, ends this"
	case !view.Connected:
		return "which does not answer; it stays there until the host answers or is proved dead"
	case o.Status == haven.OrderNone && view.Refuses != "":
		return "which answers, but has not taken it: " + view.Refuses
	case o.Status == haven.OrderNone:
		return "which answers, but has not taken it"
	case o.Term.Generation < generation:
		// It stands no more, so its target does not try again, which alone would tell.
		return "which has not learnt what became of a start from before the ledger was restored; a reboot of the host ends this, or, when the VM runs nowhere, a start there by hand"
	case o.Status == haven.OrderUnknown:
		return "which does not know what became of it: " + o.Detail
	}
	return ""
}

// foundRunning ends an order whose report was lost, from an inventory of the target requested after
// the order.
func (rs *restarter) foundRunning(s *ledger.State, vm *ledger.VM) {
	inv, ok := rs.inventories.query(vm.Order.Target, rs.inventories.phaseSince(vm.ID))
	if !ok || inv.Boot != vm.Order.TargetBoot {
		return
	}
	if info, listed := inv.Find(vm.ID); listed && info.State == haven.VMRunning {
		rs.report(s, vm, haven.OrderReport{Boot: inv.Boot, State: vm.Order.TargetState, Order: vm.Order.ID, VM: vm.ID, Epoch: vm.Epoch, Status: haven.OrderStarted, Detail: "found running"})
	}
}

// sendDone handles the target's answer to an order.
func (rs *restarter) sendDone(s *ledger.State, act Send, d Done) {
	vm := s.VMs[act.VM]
	if d.Err != nil || d.Report == nil || vm == nil || vm.Phase != ledger.PhaseOrdered || vm.Order.ID != act.Order {
		return
	}
	rs.report(s, vm, *d.Report)
}

// reported reports whether this step has already recorded an order's status.
func (rs *restarter) reported(id haven.OrderID) bool {
	return slices.ContainsFunc(rs.out.Commands, func(c ledger.Command) bool {
		earlier, ok := c.(ledger.ReportOrder)
		return ok && earlier.Report.Order == id
	})
}

// report records an order's status, and reports whether that ends the order.
func (rs *restarter) report(s *ledger.State, vm *ledger.VM, r haven.OrderReport) bool {
	o := vm.Order
	mayFree := r.State == o.TargetState || (r.Status != haven.OrderRefused && r.Status != haven.OrderFailed)
	if r.Order != o.ID || r.Boot != o.TargetBoot || !mayFree || r.Status == haven.OrderNone || (r.Status == o.Status && r.Detail == o.Detail) {
		return false
	}
	if rs.reported(o.ID) {
		return true
	}
	h := s.Hosts[o.Target]
	rs.propose(ledger.ReportOrder{Report: r, Host: h.ID, At: rs.now})
	if !r.Status.Final() {
		return false
	}
	rs.wake(time.Millisecond)
	if n := len(vm.Attempts); !r.Locked || n == 0 || !vm.Attempts[n-1].Locked { // each 2 s the same is no news
		rs.notice(Notice{Kind: "vm-" + string(r.Status), Alarm: r.Status != haven.OrderStarted, Host: h.ID, VM: vm.ID, Incident: vm.Incident, About: fmt.Sprint(r.Epoch), Text: vm.Name + " on " + string(h.ID) + ": " + string(r.Status) + " " + r.Detail})
	}
	return true
}
