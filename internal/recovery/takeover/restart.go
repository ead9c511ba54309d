package takeover

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// A guest is restarted at most maxRestarts times in restartWindow, and restartGap apart.
	maxRestarts   = 3
	restartWindow = time.Hour
	restartGap    = time.Minute
	// resumeWithin is how long after its host's return a guest is still started. Later, its owner
	// may have decided otherwise.
	resumeWithin = 30 * time.Minute
)

// restartGuests has the manager restart guests on a healthy host: those that crashed, and those
// that stayed with the host through its failure. The guest does not change hosts, so this cannot
// make a second copy.
func (m *Machine) restartGuests(s *ledger.State, h *ledger.Host) {
	view := m.in.Hosts[h.ID]
	inv := view.CurrentInventory()
	listsGuests := inv.Complete && inv.Boot == h.Boot
	if m.in.Config.PlatformName(h.ID) == "" || h.ConfirmedOff() || !listsGuests {
		return
	}
	allowed := s.Disarm == nil && view.Verdict == haven.VerdictHealthy && inService(h)
	room, t := m.cfg().Parallel, h.Takeover()
	resuming := map[haven.VMID]bool{}
	returned := t != nil && t.Boot != h.Boot && m.usesSameManager(h)
	for i := 0; returned && i < len(t.Guests); i++ {
		if g := &t.Guests[i]; g.Result.AwaitsHost() {
			key := Key{Host: h.ID, VM: g.VM}
			resuming[g.VM] = true
			m.resume(guest{ManagedGuest: g, host: h, takeover: t, key: key, tr: m.track(key)}, inv, allowed && room > 0)
			room--
		}
	}
	ran := map[haven.VMID]bool{}
	for _, info := range inv.VMs {
		switch {
		case info.Manager != m.cfg().Type || resuming[info.ID]:
		case info.State == haven.VMRunning:
			ran[info.ID] = true
		case crashed(info) && m.cfg().RestartCrashed:
			ran[info.ID] = m.running[h.ID][info.ID] && allowed
			tr := m.track(Key{Host: h.ID, VM: info.ID})
			_, due := m.restartsOf(h, info.ID)
			wanted := due && !tr.ignored && inv.Has(info.ID) == haven.No
			if wanted && allowed && room > 0 {
				m.restartCrashed(h, info.ID, ran[info.ID])
				room--
			}
		}
	}
	m.running[h.ID] = ran
}

// inService reports whether neither Haven nor the manager keeps guests away from a host.
func inService(h *ledger.Host) bool {
	markedDown := h.Platform != nil && h.Platform.MarkedDownAs != ""
	return h.Maintenance == nil && h.Fenced == nil && !h.HasCutOrStaleCopies() && !markedDown
}

func crashed(info haven.VMInfo) bool {
	return info.State == haven.VMCrashed || (info.State == haven.VMShutOff && info.Reason == "crashed")
}

// restartCrashed restarts a guest whose process has died. If this master did not see that happen,
// the crash may be old, and the manager's state decides whether the guest is meant to run.
func (m *Machine) restartCrashed(h *ledger.Host, vm haven.VMID, sawRunning bool) {
	key, name := Key{Host: h.ID, VM: vm}, m.in.Config.PlatformName(h.ID)
	tr := m.track(key)
	calls, _ := m.restartsOf(h, vm)
	count := len(calls)
	if tr.answer == nil {
		m.read(tr, Read{Key: key, Name: name, OfGuests: true})
		return
	}
	i := slices.IndexFunc(tr.answer.Guests, func(g vmrestart.Guest) bool { return g.VM == vm })
	tr.ignored = i < 0 || m.presentElsewhere(vm, h.ID) != ""
	if tr.ignored {
		return
	}
	listed := tr.answer.Guests[i]
	running := listed
	running.Stopped = false
	g := Plan(m.cfg(), running, "")
	n := recovery.Notice{Kind: "vm-treated", Alarm: true, Host: h.ID, VM: vm, DedupKey: m.in.Now.UTC().Format(time.RFC3339)}
	switch {
	case g.Result == ledger.GuestExcluded || (listed.Stopped && !sawRunning):
		tr.ignored = true
		return
	case count >= maxRestarts:
		tr.ignored = true
		n.Kind, n.Advice = "vm-failed", "Find the cause, then start it in "+m.cfg().Type.Title()
		n.Title = g.Name + " keeps crashing, and stays down"
		n.Text = fmt.Sprintf("%s is down after %s within %s, and is not restarted again", g.Name, plain.Count(count, "restart"), plain.Duration(restartWindow))
	case tr.sendFailed && restartDropped(h, vm): // It was announced with the first try.
		m.restart(tr, h, key, name, listed)
		return
	default:
		m.restart(tr, h, key, name, listed)
		n.Title = g.Name + " crashed"
		n.Text = fmt.Sprintf("%s crashed; %s is asked to restart it", g.Name, m.cfg().Type.Title())
	}
	m.notice(n)
}

// resume starts a guest that stayed with its host, now that the host is back.
func (m *Machine) resume(g guest, inv haven.Inventory, allowed bool) {
	calls, due := m.restartsOf(g.host, g.VM)
	// Calls without a reply may never have arrived, so they do not count towards maxRestarts. Only resumeWithin limits
	// them.
	count := len(slices.DeleteFunc(calls, ledger.PlatformCall.Open))
	info, _ := inv.Find(g.VM)
	if a := g.tr.answer; a != nil && a.Progress.BeforeRestart == "" {
		g.tr.deferredAt = time.Time{}
	}
	switch {
	case !g.tr.idle():
	case info.State == haven.VMRunning:
		m.recordResult(g, ledger.GuestResumed, "", "it runs on "+g.takeover.Name+" again")
	case m.reached(g.tr.since.Add(resumeWithin)):
		m.abandon(g, fmt.Sprintf("it was not started within %s of its host's return", plain.Duration(resumeWithin)))
	case !allowed || !due || inv.Has(g.VM) != haven.No:
	case g.tr.answer == nil:
		m.read(g.tr, Read{Key: g.key, Name: g.takeover.Name, OfGuest: asListed(g.ManagedGuest)})
	case m.settleIfMoved(g, g.tr.answer.Progress):
	case g.tr.answer.Progress.OwnerStopped:
		m.recordResult(g, ledger.GuestExcluded, "", ownerStopped)
	case m.lastSeenOn(g) != "":
		m.pause(g.tr, slowPoll)
	case m.unconfirmed(g.VM, g.host.ID) != "":
		m.reportUnconfirmed(g)
		m.pause(g.tr, slowPoll)
	case g.tr.answer.Progress.BeforeRestart != "" && m.deferredFor(g.tr, reportWait): // The inventory may lag behind a start.
		m.pause(g.tr, slowPoll)
	case g.tr.answer.Progress.BeforeRestart != "":
		call := vmrestart.Call{Step: g.tr.answer.Progress.BeforeRestart, Host: g.takeover.Name, Guest: *asListed(g.ManagedGuest)}
		m.send(g.tr, g.host, Send{Key: g.key, Record: ledger.BeginPlatformCall{Purpose: ledger.PurposeRestart, VM: g.VM}, Call: call})
	case g.tr.answer.Progress.Phase == vmrestart.PhaseWorking, !m.reached(g.tr.since.Add(g.tr.answer.Progress.ResumeDelay)):
		m.pause(g.tr, slowPoll)
	case g.tr.answer.Progress.Next == "": // It failed on another host.
		m.abandon(g, "it cannot be started on its own host"+suffix(clip(g.tr.answer.Progress.Detail)))
	case count >= maxRestarts:
		m.abandon(g, "it is still down after "+plain.Count(count, "restart"))
	default:
		m.reportUnsent(g)
		m.restart(g.tr, g.host, g.key, g.takeover.Name, *asListed(g.ManagedGuest))
	}
}

// reportUnconfirmed raises one alarm if a guest cannot be resumed because another host stays silent.
func (m *Machine) reportUnconfirmed(g guest) {
	if m.reached(g.tr.since.Add(reportWait)) {
		m.reportNotResumed(g, unconfirmedHold(g, m.unconfirmed(g.VM, g.host.ID)))
	}
}

// reportUnsent raises one alarm if the call to resume a guest keeps failing.
func (m *Machine) reportUnsent(g guest) {
	if g.tr.errors >= maxRestarts {
		m.reportNotResumed(g, g.tr.problem)
	}
}

func (m *Machine) reportNotResumed(g guest, why string) {
	if g.tr.alarmed {
		return
	}
	g.tr.alarmed = true
	m.notice(recovery.Notice{
		Kind: "vm-failed", Alarm: true, Host: g.host.ID, VM: g.VM, Incident: g.takeover.Incident, DedupKey: "resume", Title: g.Name + " cannot be started yet",
		Text:   fmt.Sprintf("%s cannot be started on its host yet: %s", g.Name, why),
		Advice: fmt.Sprintf("Fix the cause; Haven retries until %s after the host's return", plain.Duration(resumeWithin)),
	})
}

func (m *Machine) restart(tr *track, h *ledger.Host, key Key, name string, g vmrestart.Guest) {
	record := ledger.BeginPlatformCall{Purpose: ledger.PurposeRestart, VM: key.VM}
	m.send(tr, h, Send{Key: key, Record: record, Call: vmrestart.Call{Step: vmrestart.StepRestart, Host: name, Guest: g}})
}

func restartDropped(h *ledger.Host, vm haven.VMID) bool {
	return h.Platform != nil && slices.ContainsFunc(h.Platform.Restarts, func(r ledger.GuestRestart) bool {
		return r.VM == vm && r.Call.State == ledger.CallDropped
	})
}

// restartsOf returns the recent restarts of a guest, and reports whether another may follow now.
func (m *Machine) restartsOf(h *ledger.Host, vm haven.VMID) (calls []ledger.PlatformCall, due bool) {
	due = true
	for i := 0; h.Platform != nil && i < len(h.Platform.Restarts); i++ {
		r := h.Platform.Restarts[i]
		if r.VM == vm && r.Call.State != ledger.CallDropped && m.in.Now.Sub(r.Call.At) < restartWindow {
			due = m.reached(r.Call.At.Add(restartGap))
			if r.Call.Step == string(vmrestart.StepRestart) {
				calls = append(calls, r.Call)
			}
		}
	}
	return calls, due
}
