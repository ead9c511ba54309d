package takeover

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// Objection returns the hold that currently forbids calls to the cloud manager about an incident's dead host, or
// the zero Hold. The manager does not verify that the host is off. So any sign of life forbids the calls, even
// from a new boot that has not registered (P1).
func Objection(s *ledger.State, id haven.IncidentID, view recovery.HostView, now time.Time) haven.Hold {
	if !s.AllowsTakeover(id) {
		return haven.Hold{}
	}
	k := view.Known(s.Hosts[s.Incidents[id].Host], now, 0)
	switch outlived, rebooted := k.OutlivedProof(), k.RunsUnregistered(); {
	case !s.ArmedFor(id):
		return haven.Hold{Reason: haven.HoldDisarmed, Detail: "operator " + s.Disarm.By + " disarmed recovery"}
	case outlived.Is == haven.Yes:
		return view.Hold
	case outlived.Why == knowledge.RejectedReport, outlived.Is == haven.No && rebooted.Is == haven.Yes:
		return haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: fmt.Sprintf(
			"host %s is still active and may be running its guests; start havend there, or power it off", k.ID)}
	case outlived.Is == haven.Unknown, rebooted.Is == haven.Unknown:
		return haven.Hold{Reason: holdBriefly}
	}
	return haven.Hold{}
}

// holdBriefly is a hold reason that postpones calls until the detector's next results. It is not recorded in the
// ledger.
const holdBriefly = "evidence-pending"

// noteHold notes why a takeover does not advance, for recordHold. Only the first reason in each step is kept.
func (m *Machine) noteHold(id haven.IncidentID, reason, format string, args ...any) {
	if m.waits[id].Reason == "" {
		m.waits[id] = haven.Hold{Reason: reason, Detail: fmt.Sprintf(format, args...)}
	}
}

// recordHold writes the hold from noteHold to the incident. A timeline entry and a notice are added
// only if the reason has changed.
func (m *Machine) recordHold(in *ledger.Incident) {
	hold, tr := m.waits[in.ID], m.track(Key{Host: in.Host, Guest: "hold/" + string(in.ID)})
	note := ledger.NoteIncident{ID: in.ID, Hold: &hold, Entry: m.entry("")}
	switch {
	case hold.Reason == holdBriefly:
		m.reached(m.in.Now.Add(poll / 5))
		return
	case hold.Reason == in.Hold.Reason && (hold.Detail == in.Hold.Detail || !m.reached(tr.notBefore)):
		return
	case hold.Reason == in.Hold.Reason:
		hold.Since = in.Hold.Since
	case hold.Reason != "":
		hold.Since, note.Entry = m.in.Now, m.entry("recovery paused: %s", plain.HoldClause(hold))
		m.notice(recovery.Notice{
			Kind: "held", Alarm: true, Host: in.Host, Incident: in.ID, Hold: hold.Reason, DedupKey: hold.Reason,
			Text: plain.WithSubject(in.Host, plain.HoldClause(hold)),
		})
	}
	tr.notBefore = m.in.Now.Add(longestPause)
	m.propose(note)
}
