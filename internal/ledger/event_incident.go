package ledger

import (
	"cmp"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/audit"
)

func (c OpenIncident) events(s *State) []Event {
	if s.Incidents[c.ID] != nil {
		return nil
	}
	return singleEvent(Event{Kind: "incident-opened", At: c.Entry.At, Host: c.Host, Incident: c.ID, Text: plain.WithSubject(c.Host, cmp.Or(c.Entry.What, plain.Verdict(c.Verdict)))})
}

func (c NoteIncident) events(s *State) []Event {
	in := s.Incidents[c.ID]
	if in == nil || !in.Open() {
		return nil
	}
	if c.Entry.What != "" && slices.ContainsFunc(in.Timeline, c.Entry.same) {
		return nil
	}
	kind, text := "incident-goes-on", c.Entry.What
	switch {
	case c.Response != "":
		kind = "response"
	case c.Hold != nil && c.Hold.Reason != "" && *c.Hold != in.Hold:
		kind, text = "held", plain.HoldClause(*c.Hold)
	case c.Hold != nil && c.Hold.Reason == "" && in.Hold.Reason != "":
		kind, text = "hold-over", "hold ended (was: "+plain.HoldTitle(in.Hold.Reason)+")"
	}
	if text == "" && c.Step != "" && c.Step != in.Step {
		text = plain.Step(c.Step)
	}
	if text == "" {
		return nil
	}
	return s.incidentEvent(c.ID, kind, c.Entry.At, "{host}", text)
}

func (c BeginFence) events(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && in.attempt(c.Attempt.N) != nil {
		return nil
	}
	return s.incidentEvent(c.ID, "fencing", c.Attempt.BegunAt, "{host}: fencing started", "")
}

func (c EndFence) events(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil {
		if a := in.attempt(c.N); a == nil || !a.EndedAt.IsZero() {
			return nil
		}
	}
	return s.incidentEvent(c.ID, "fencing-over", c.At, "{host}: fencing ended", c.Detail)
}

func (c RecordAct) events(s *State) []Event {
	if s.findAudit(c.Act) != nil || (c.Action == "" && c.Outcome == "") { // The other commands of the log entry produce the events.
		return nil
	}
	return s.auditEvent(c.Act)
}

func (s *State) auditEvent(a Act) []Event {
	text := plain.Detailed(withReason(s.AuditSentence(a), a.Reason), a.Detail)
	_, path, _ := strings.Cut(a.What, "/v1/vms/")
	vm, _, _ := strings.Cut(path, "/")
	return singleEvent(Event{Kind: "operator-acted", At: a.At, Host: a.Host, Text: text, VMName: s.VMName(haven.VMID(strings.ToLower(vm)))})
}

// AuditSentence says who did what.
func (s *State) AuditSentence(a Act) string {
	return audit.Sentence(audit.Entry{
		By: a.By, What: a.What, Action: string(a.Action), Host: string(a.Host), Outcome: string(a.Outcome), Force: a.Force,
		Migration: audit.Migration{Policy: a.Migration.Policy, VMName: a.Migration.VMName, From: string(a.Migration.From), To: string(a.Host)},
		VMName:    func(id string) string { return s.VMName(haven.VMID(strings.ToLower(id))) },
	})
}

func (c EndAct) events(s *State) []Event {
	a := s.findAudit(Act{By: c.By, At: c.At})
	if a == nil || a.Outcome == c.Outcome {
		return nil
	}
	ended := *a
	ended.Outcome, ended.Detail = c.Outcome, c.Detail
	return s.auditEvent(ended)
}

func (c ReleaseFenced) events(s *State) []Event {
	if h := s.Hosts[c.Host]; h == nil || h.Fenced == nil || h.Fenced.Incident != c.Incident {
		return nil
	}
	return operatorEvent(c.At, c.Host, "", c.Reason, "%s released %s, which gets VMs again", c.By, c.Host)
}

func (c BeginOn) events(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && in.PowerOn != nil {
		return nil
	}
	return s.incidentEvent(c.ID, "power-on", c.On.BegunAt, "{host} is being powered on again", "")
}

func (c EndOn) events(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && !in.SwitchingOn() {
		return nil
	}
	if c.Failed {
		return s.incidentEvent(c.ID, "power-on-failed", c.At, "{host} could not be powered on", c.Detail)
	}
	return s.incidentEvent(c.ID, "power-on-over", c.At, "{host} is powered on", c.Detail)
}

func (c ProveDead) events(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && in.Proof != nil {
		return nil
	}
	return singleEvent(Event{Kind: "host-proved-dead", At: c.Proof.At, Host: c.Proof.Host, Incident: c.ID, Text: plain.ProofAnnouncement(c.Proof)})
}

func (c ProveOff) events(s *State) []Event {
	if h := s.Hosts[c.Proof.Host]; h == nil || (h.ConfirmedOff() && !c.Unregistered) || (slices.Contains(h.OffBoots, c.Proof.Boot) && c.Unregistered) {
		return nil
	}
	return singleEvent(Event{Kind: "host-proved-off", At: c.Proof.At, Host: c.Proof.Host, Text: plain.ProofAnnouncement(c.Proof)})
}

func (c CloseIncident) events(s *State) []Event {
	if in := s.Incidents[c.ID]; in == nil || !in.Open() {
		return nil
	}
	return s.incidentEvent(c.ID, "incident-closed", c.Entry.At, "{host}: incident closed", c.Outcome)
}
