package takeover

import (
	"cmp"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// hostReturn is what this master has seen of one boot of a host that Haven has marked down.
type hostReturn struct {
	boot    haven.BootID
	since   time.Time
	asked   bool // Haven has asked the manager to clear the mark
	cleared bool // the mark was then seen to be gone, so an operator must have set any later mark
	alarmed bool
}

// clearMark asks the cloud manager to clear the "down" mark that Haven set on a host, once the host is back. It
// then polls the manager until the host is in service again.
func (m *Machine) clearMark(s *ledger.State, h *ledger.Host) {
	if h.Platform == nil || h.Platform.MarkedDownAs == "" {
		return
	}
	if !m.usesSameManager(h) {
		m.handOverMark(h)
		return
	}
	key := Key{Host: h.ID}
	name := h.Platform.MarkedDownAs
	last := h.Platform.Call
	tr := m.track(key)
	m.seeHostCall(tr, last)
	if WhyMarkStays(s, h, m.in.Hosts[h.ID]) != "" || !m.reached(tr.callsExpireAt) {
		return
	}
	if tr.back.boot != h.Boot {
		tr.back = hostReturn{boot: h.Boot, since: m.in.Now}
		tr.jobFailure = ""
		tr.deferredAt = time.Time{}
	}
	if tr.answer == nil {
		m.read(tr, Read{Key: key, Name: name, OfHost: true, Job: jobOf(last)})
		return
	}
	m.noteFailedJob(tr, h, last)
	state := tr.answer.State
	switch {
	case !state.Marked && !state.Joining:
		m.hostCallArrived(tr, h, last)
		m.propose(ledger.ClearMark{Host: h.ID, After: last.N, Entry: m.entry("%s is in service again in %s", name, m.cfg().Type.Title())})
		return
	case state.Marked && tr.back.cleared:
		m.propose(ledger.ClearMark{Host: h.ID, After: last.N, Entry: m.entry("someone else has marked %s down in %s", name, m.cfg().Type.Title())})
		return
	case state.UpStep != "" && m.mayRepeat(tr, last, state.UpStep):
		tr.back.asked = true
		m.send(tr, h, Send{Key: key, Record: ledger.BeginPlatformCall{Purpose: ledger.PurposeUp}, Call: vmrestart.Call{Step: state.UpStep, Host: name}})
	default:
		if tr.back.asked && !state.Marked {
			tr.back.cleared, tr.jobFailure = true, ""
		}
		m.pause(tr, returnPoll)
	}
	if !tr.back.alarmed && m.reached(tr.back.since.Add(stuckAfter)) {
		tr.back.alarmed = true
		m.notice(recovery.Notice{
			Kind: "held", Alarm: true, Host: h.ID, Incident: h.Takeover().Incident, DedupKey: "not-in-service", Title: name + " is back, but not in service",
			Text:   fmt.Sprintf("%s is back, but not in service in %s%s", name, m.cfg().Type.Title(), suffix(cmp.Or(tr.problem, tr.jobFailure, clip(state.Detail)))),
			Advice: "Check the cloud manager's log, and that its agent runs on the host",
		})
	}
}

// handOverMark handles a host that is back, but is no longer configured for the manager in which Haven marked it
// down. It asks the operator to clear the mark, and removes the mark from the ledger.
func (m *Machine) handOverMark(h *ledger.Host) {
	t := h.Takeover()
	if h.Boot == t.Boot {
		return
	}
	text := fmt.Sprintf("%s may still be marked down in %s, which is no longer configured for it", h.Platform.MarkedDownAs, t.Manager.Title())
	m.propose(ledger.ClearMark{Host: h.ID, After: h.Platform.Call.N, Entry: m.entry("%s", text)})
	m.notice(recovery.Notice{
		Kind: "held", Alarm: true, Host: h.ID, Incident: t.Incident, DedupKey: "marked-down", Text: text, Advice: "Clear the mark in " + t.Manager.Title(),
		Title: fmt.Sprintf("%s may still be marked down in %s", h.ID, t.Manager.Title()),
	})
}

// WhyMarkStays returns why Haven does not try to clear its mark on a host, or "".
func WhyMarkStays(s *ledger.State, h *ledger.Host, view recovery.HostView) string {
	healthy := view.Connected && view.Boot == h.Boot && view.Verdict == haven.VerdictHealthy
	switch t := h.Takeover(); {
	case h.Boot == t.Boot || h.ConfirmedOff() || !healthy:
		return "the host is not back and healthy"
	case h.Fenced != nil || h.HasCutOrStaleCopies():
		return "the host is not released yet"
	case t.Pending():
		return "its guests are still being recovered"
	case s.Disarm != nil:
		return "recovery is disarmed"
	}
	return ""
}
