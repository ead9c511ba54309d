package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// sendEvery is the interval at which a pending order is sent again. The answer carries its status.
	sendEvery = time.Second
	// startReportWait is how long the master waits for a target's own report of a start once the VM runs. It is
	// short, because the VM counts as down meanwhile, and a next master would not know since when it has run.
	startReportWait = 3 * time.Second
)

// order commits the order that gives a VM to a host.
func (rs *restarter) order(s *ledger.State, vm *ledger.VM, p vmrestart.Placement, answers presence) {
	h := s.Hosts[p.Host]
	epoch := vm.Epoch + 1
	o := haven.Order{
		ID: ledger.OrderID(vm.ID, epoch), VM: vm.ID, Name: vm.Name, Epoch: epoch, Incident: vm.Incident,
		Target: h.ID, TargetBoot: h.Boot, TargetState: h.State, Term: rs.in.Term,
		DefinitionSHA: vm.Definition.SHA, MemoryMiB: vm.MemoryMiB,
	}
	listed, roll := s.SummarizeAbsences(vm, answers.absent)
	rs.propose(ledger.CommitOrder{
		Order: o, Absent: listed, AbsenceChecksum: roll, Dark: answers.dark, At: rs.now,
		Displaced: displacedByFailure(vm), Resumes: h.ID == vm.LastHost && rs.hasSavedMemory(s, vm),
	})
	rs.notice(Notice{Kind: "vm-ordered", Host: h.ID, VM: vm.ID, Incident: vm.Incident, DedupKey: fmt.Sprint(epoch), Text: fmt.Sprintf("%s is being %s on %s: %s", vm.Name, vm.StartVerb(), h.ID, p.Why) + ledger.ExplainDark(answers.dark)})
	rs.wake(time.Millisecond)
}

// followOrder sends a start order to its target host, and records the status, until the order ends. The VM is not
// given to another host until the target reports the result or is confirmed off.
func (rs *restarter) followOrder(s *ledger.State, vm *ledger.VM) {
	o := vm.Order
	h := s.Hosts[o.Target]
	targetGone := h == nil || h.HasProof() || h.Boot != o.TargetBoot
	if targetGone || rs.reported(o.ID) {
		return
	}
	view := rs.in.Hosts[o.Target]
	for _, r := range view.CurrentOrders() {
		if r.Order == o.ID && rs.report(s, vm, r) {
			return
		}
	}
	if view.CurrentInventory().Has(vm.ID) == haven.Yes && !rs.awaitsNotes(vm, view) {
		rs.foundRunning(s, vm)
	}
	late := rs.now.Sub(rs.inventories.phaseSince(vm.ID)) > rs.cfg.UnknownAfter
	switch why := whyOrderUnknown(h, o, view, s.Generation); {
	case vm.Revision.BlocksStart() && view.Connected && late:
		rs.holdVM(vm, haven.Hold{Reason: haven.HoldOrderUnknown, Detail: fmt.Sprintf(
			"it ran on %s and changed its disks before its start was reported; check its disks there, and run 'virsh start %s'", o.Target, vmArgument(vm.Name))})
	case why != "" && (late || h.State != o.TargetState):
		rs.holdVM(vm, haven.Hold{Reason: haven.HoldOrderUnknown, Detail: fmt.Sprintf("its start was ordered on %s, %s", o.Target, why)})
	case why == "" && vm.Hold.Reason == haven.HoldOrderUnknown:
		rs.holdVM(vm, haven.Hold{})
	}
	if h.State != o.TargetState {
		return // The agent has lost its data directory since the order was addressed to it.
	}
	if last, ok := rs.lastSent[o.ID]; ok && rs.now.Sub(last) < sendEvery {
		rs.wake(sendEvery - rs.now.Sub(last))
		return
	}
	if rs.begin(SendOrder{Order: o.ID, VM: vm.ID, Host: o.Target}) {
		rs.lastSent[o.ID] = rs.now
	}
}

// foundRunning records an order as started if a fresh inventory of its target shows the VM running. That ends an
// order whose own report was lost.
func (rs *restarter) foundRunning(s *ledger.State, vm *ledger.VM) {
	inv, ok := rs.inventories.query(vm.Order.Target, rs.inventories.phaseSince(vm.ID))
	if !ok || inv.Boot != vm.Order.TargetBoot {
		return
	}
	if info, listed := inv.Find(vm.ID); listed && info.State == haven.VMRunning {
		rs.report(s, vm, haven.OrderReport{Boot: inv.Boot, State: vm.Order.TargetState, Order: vm.Order.ID, VM: vm.ID, Epoch: vm.Epoch, Status: haven.OrderStarted})
	}
}

// sendDone handles the target's answer to an order.
func (rs *restarter) sendDone(s *ledger.State, act SendOrder, d Done) {
	if d.Err != nil || d.Report == nil {
		return
	}
	vm := s.VMs[act.VM]
	if vm == nil || vm.Phase != ledger.PhaseOrdered || vm.Order.ID != act.Order {
		return // The order has ended meanwhile.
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
	freesVM := r.Status == haven.OrderRefused || r.Status == haven.OrderFailed
	switch {
	case r.Order != o.ID || r.Boot != o.TargetBoot: // The report is about another order or boot.
		return false
	case freesVM && r.State != o.TargetState: // An agent that lost its data directory may have begun the start before (P1).
		return false
	case r.Status == haven.OrderNone:
		return false
	case r.Status == o.Status && r.Detail == o.Detail: // The ledger has this status.
		return false
	case rs.reported(o.ID):
		return true
	}
	h := s.Hosts[o.Target]
	rs.propose(ledger.ReportOrder{Report: r, Host: h.ID, At: rs.now})
	if !r.Status.Final() {
		return false
	}
	rs.wake(time.Millisecond)
	n := len(vm.Attempts)
	lockedAgain := r.Locked && n > 0 && vm.Attempts[n-1].DisksLocked
	if !lockedAgain { // Report only the first of repeated lock failures.
		rs.notice(Notice{Kind: "vm-" + string(r.Status), Alarm: r.Status != haven.OrderStarted, Host: h.ID, VM: vm.ID, Incident: vm.Incident, DedupKey: fmt.Sprint(r.Epoch), Text: plain.StartOutcome(vm.Name, h.ID, r)})
	}
	return true
}

// awaitsNotes reports whether to wait for the target's report of a start, although its inventory already shows the
// VM. Only that report has the notes on how the VM's definition was adapted to the new host.
func (rs *restarter) awaitsNotes(vm *ledger.VM, target HostView) bool {
	working := slices.ContainsFunc(target.CurrentOrders(), func(r haven.OrderReport) bool {
		return r.Order == vm.Order.ID && r.Status == haven.OrderAccepted
	})
	if !working || len(vm.Facts.Needs.Host) == 0 {
		return false
	}
	if info, _ := target.CurrentInventory().Find(vm.ID); info.State != haven.VMRunning {
		return true
	}
	seen := rs.seenRunning[vm.ID]
	if seen.order != vm.Order.ID {
		seen = runningSince{vm.Order.ID, rs.now}
		rs.seenRunning[vm.ID] = seen
	}
	left := startReportWait - rs.now.Sub(seen.at)
	if left > 0 {
		rs.wake(left)
	}
	return left > 0
}

// runningSince is when the target of an order first listed the VM as running.
type runningSince struct {
	order haven.OrderID
	at    time.Time
}

func (rs *restarter) pruneOrders(s *ledger.State) {
	maps.DeleteFunc(rs.seenRunning, func(id haven.VMID, _ runningSince) bool {
		return s.VMs[id] == nil || s.VMs[id].Phase != ledger.PhaseOrdered
	})
	maps.DeleteFunc(rs.lastSent, func(_ haven.OrderID, at time.Time) bool { return rs.now.Sub(at) >= sendEvery })
}

// whyOrderUnknown returns why the status of an order is unknown, or nothing.
func whyOrderUnknown(h *ledger.Host, o *ledger.OrderRecord, view HostView, generation uint64) string {
	switch {
	case h.State != o.TargetState:
		// The record of what the agent began is lost, and a start that is queued in libvirt is not visible.
		return "whose agent has since lost its data directory. Start the VM there by hand, or reboot that host"
	case !view.Connected:
		return "which does not answer. Haven waits until that host answers or is confirmed off"
	case o.Status == haven.OrderNone && view.RefusalReason != "":
		return "which has not accepted the order: " + view.RefusalReason
	case o.Status == haven.OrderNone:
		return "which has not accepted the order"
	case o.Term.Generation < generation:
		// Only a retry would reveal the outcome, and the target does not retry an order from before a restore of the
		// ledger.
		return "which does not know the outcome of a start from before the ledger was restored. Reboot that host or, if the VM runs nowhere, start it there by hand"
	case o.Status == haven.OrderUnknown:
		return "which does not know the outcome: " + o.Detail
	}
	return ""
}
