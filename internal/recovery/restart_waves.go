package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// turns returns the order in which freed VMs start, and which of them wait for others. It uses only
// the ledger and reports, so a new master counts the same timeouts.
func (rs *restarter) turns(s *ledger.State) []vmrestart.Turn {
	var queue, rest []vmrestart.WaveVM
	after := false
	for _, vm := range s.VMs {
		if !awaitsStart(vm) || rs.locations.isDuplicate(vm.ID) || (vm.Unprotected && !vm.StartRequested) {
			continue
		}
		w := rs.waveVM(s, vm)
		queue, after = append(queue, w), after || len(w.After) > 0
	}
	if after { // The other VMs matter only as dependencies.
		for _, vm := range s.VMs {
			if !awaitsStart(vm) || rs.locations.isDuplicate(vm.ID) {
				rest = append(rest, rs.waveVM(s, vm))
			}
		}
	}
	turns := vmrestart.Waves(rs.now, append(queue, rest...))
	for _, w := range queue {
		if w.Phase == vmrestart.WaveAbsent { // It will not start, but the restarter must still see it to record why.
			turns = append(turns, vmrestart.Turn{VM: w.ID, Priority: w.Priority, Start: true})
		}
	}
	return turns
}

// waveVM describes a VM for the computation of the start order.
func (rs *restarter) waveVM(s *ledger.State, vm *ledger.VM) vmrestart.WaveVM {
	policy := s.PolicyOf(vm)
	w := vmrestart.WaveVM{ID: vm.ID, Name: vm.Name, Priority: policy.Priority, After: policy.StartAfter, Queued: vm.QueuedAt, Phase: vmrestart.WaveStarting}
	switch {
	case vm.Desired != ledger.DesiredRunning || rs.locations.isDuplicate(vm.ID):
		w.Phase = vmrestart.WaveAbsent
	case vm.Phase == ledger.PhaseFreed && (vm.GaveUp != nil || policy.Priority == haven.PriorityOff):
		w.Phase = vmrestart.WaveAbsent
	case vm.Phase == ledger.PhaseFreed:
		w.Phase = vmrestart.WaveQueued
	case vm.Phase == ledger.PhaseOwned && rs.isRunning(s, vm) && !rs.freedNow(vm.ID):
		w.Phase = vmrestart.WaveRunning
		rs.readiness(vm, &w)
	}
	return w
}

// freedNow reports whether this step found that a VM has ended. The ledger still shows it on its
// owner, but it must not count as running.
func (rs *restarter) freedNow(id haven.VMID) bool {
	return slices.ContainsFunc(rs.out.Commands, func(c ledger.Command) bool {
		free, is := c.(ledger.FreeVM)
		return is && free.VM == id
	})
}

// isRunning reports whether a VM runs on its owner, as far as is known. A silent host may have died
// with it; one that is only cut off still runs it (P4).
func (rs *restarter) isRunning(s *ledger.State, vm *ledger.VM) bool {
	h, view := s.Hosts[vm.Owner], rs.in.Hosts[vm.Owner]
	if h == nil || h.HasProof() || h.Boot != vm.OwnerBoot {
		return false
	}
	if !view.Connected {
		switch view.Verdict {
		case haven.VerdictHealthy, haven.VerdictStopped, haven.VerdictPartitioned, haven.VerdictIsolated, haven.VerdictAgentDown, haven.VerdictUnreachable, haven.VerdictStorageLost:
			return true
		case haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictFailed, haven.VerdictDead, haven.VerdictShutdown:
		}
		return false
	}
	if info, listed := view.CurrentInventory().Find(vm.ID); listed && info.State.Present() {
		return info.State == haven.VMRunning || info.State == haven.VMMigrating
	}
	// The report may predate the VM's start. But if the VM was seen there since it started, it has stopped.
	return !rs.inventories.lastAtOwner(vm.ID).After(rs.inventories.phaseSince(vm.ID))
}

// readiness fills in since when a running VM has met each condition.
func (rs *restarter) readiness(vm *ledger.VM, w *vmrestart.WaveVM) {
	// A VM that Haven did not start counts as long running, unless its host reports a start time.
	w.Running = time.Unix(0, 0)
	if o := vm.Order; o != nil && o.Epoch == vm.Epoch && o.Status == haven.OrderStarted {
		w.Running = o.ReportedAt
	}
	for ready, since := range rs.in.Hosts[vm.Owner].Ready[vm.ID] {
		switch kind, n, _ := ready.Parse(); kind {
		case haven.ReadyRunning:
			w.Running = since
		case haven.ReadyAgent:
			w.Agent = since
		case haven.ReadyTCP:
			if w.Ports == nil {
				w.Ports = map[int]time.Time{}
			}
			w.Ports[n] = since
		case haven.ReadyDelay:
		}
	}
}

// holdForDependencies holds a VM that waits for others. Its policy asks for that, so there is no
// alarm.
func (rs *restarter) holdForDependencies(vm *ledger.VM, turn vmrestart.Turn) {
	var whom []string
	var last time.Time
	for _, w := range turn.Waits {
		whom = append(whom, fmt.Sprintf("%s (%s), until %s at the latest", cmp.Or(w.Name, string(w.On)), w.Ready, w.Until.UTC().Format("15:04 UTC")))
		rs.wake(w.Until.Sub(rs.now))
		last = later(last, w.Until)
	}
	rs.addTimer(Timer{Kind: TimerStartAfter, VM: vm.Name}, last.Sub(rs.now))
	hold := haven.Hold{Reason: haven.HoldStartAfter, Detail: "it waits for " + strings.Join(whom, "; "), Since: rs.now}
	if vm.Hold.Reason == hold.Reason {
		if vm.Hold.Detail == hold.Detail {
			return
		}
		hold.Since = vm.Hold.Since
	}
	rs.propose(ledger.HoldVM{VM: vm.ID, Epoch: vm.Epoch, Hold: hold})
}

// reportSkipped reports the VMs that a start did not wait for although the policy names them.
func (rs *restarter) reportSkipped(s *ledger.State, vm *ledger.VM, turn vmrestart.Turn) {
	for _, skip := range turn.Skips {
		text := fmt.Sprintf("%s is started without waiting for %s: %s", vm.Name, skip.VM, skip.Why)
		rs.notice(Notice{Kind: "vm-not-awaited", Alarm: skip.Late, VM: vm.ID, Incident: vm.Incident, DedupKey: fmt.Sprintf("%d/%s", vm.Epoch, skip.VM), Text: text})
		if in := s.Incidents[vm.Incident]; in != nil && in.Open() {
			rs.propose(ledger.NoteIncident{ID: in.ID, Entry: rs.entry(nil, "%s", text)})
		}
	}
}
