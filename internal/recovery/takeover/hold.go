package takeover

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// Objection returns what forbids a call about the dead host of an incident now. The manager checks
// nothing itself, so any sign of life counts, also from a boot that has not registered (P1).
func Objection(s *ledger.State, id haven.IncidentID, view recovery.HostView) haven.Hold {
	if !s.AllowsTakeover(id) {
		return haven.Hold{}
	}
	h := s.Hosts[s.Incidents[id].Host]
	switch {
	case !s.ArmedFor(id):
		return haven.Hold{Reason: haven.HoldDisarmed, Detail: "operator " + s.Disarm.By + " disarmed recovery"}
	case view.Boot != h.Boot || view.Outdated:
		return haven.Hold{Reason: holdBriefly}
	case view.Hold.Reason == haven.HoldContradiction:
		return view.Hold
	case view.MayOutlive:
		return haven.Hold{Reason: holdBriefly}
	case len(view.Disowned) > 0 || view.Beat.Complete && h.Unregistered(view.Beat.Boot):
		return haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: fmt.Sprintf(
			"host %s is still active and may be running its guests; start havend there, or power it off", h.ID)}
	}
	return haven.Hold{}
}

// holdBriefly stops calls until the detector's next results. It is not recorded.
const holdBriefly = "evidence-pending"

// wait notes why a takeover does not advance. The first reason of a step counts.
func (m *Machine) wait(id haven.IncidentID, reason, format string, args ...any) {
	if m.waits[id].Reason == "" {
		m.waits[id] = haven.Hold{Reason: reason, Detail: fmt.Sprintf(format, args...)}
	}
}

// recordHold keeps an incident's hold current. Only a new reason gets a line and a notice.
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
		m.notice(recovery.Notice{Kind: "held", Alarm: true, Host: in.Host, Incident: in.ID, About: hold.Reason, Text: plain.About(in.Host, plain.HoldClause(hold))})
	}
	tr.notBefore = m.in.Now.Add(longestPause)
	m.propose(note)
}
