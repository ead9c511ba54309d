package ledger

import (
	"cmp"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

func (c OpenIncident) tell(s *State) []Event {
	if s.Incidents[c.ID] != nil {
		return nil
	}
	return one(Event{Kind: "incident-opened", At: c.Entry.At, Host: c.Host, Incident: c.ID, Text: because(string(c.Verdict), c.Entry.What)})
}

func (c NoteIncident) tell(s *State) []Event {
	in := s.Incidents[c.ID]
	if in == nil || c.Entry.What != "" && slices.ContainsFunc(in.Timeline, c.Entry.same) {
		return nil
	}
	kind, text := "incident-goes-on", c.Entry.What
	switch {
	case c.Response != "":
		kind = "response"
	case c.Hold != nil && c.Hold.Reason != "" && *c.Hold != in.Hold:
		kind, text = "held", because(c.Hold.Reason, c.Hold.Detail)
	case c.Hold != nil && c.Hold.Reason == "" && in.Hold.Reason != "":
		kind, text = "hold-over", "no longer held, "+in.Hold.Reason
	}
	if text == "" && c.Step != "" && c.Step != in.Step {
		text = "it is " + string(c.Step)
	}
	if text == "" {
		return nil
	}
	return s.about(c.ID, kind, c.Entry.At, text)
}

func (c BeginFence) tell(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && in.attempt(c.Attempt.N) != nil {
		return nil
	}
	return s.about(c.ID, "fencing", c.Attempt.BegunAt, "power-off decided")
}

func (c EndFence) tell(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil {
		if a := in.attempt(c.N); a == nil || !a.EndedAt.IsZero() {
			return nil
		}
	}
	return s.about(c.ID, "fencing-over", c.At, because("power-off over", c.Detail))
}

func (c RecordAct) tell(s *State) []Event { return s.withAct(c.describe(s), c.Act) }

// withAct attaches the audit entry to its events, with the name of the VM whose UUID is in its path.
func (s *State) withAct(events []Event, a Act) []Event {
	_, path, _ := strings.Cut(a.What, "/v1/vms/")
	vm, _, _ := strings.Cut(path, "/")
	for i := range events {
		events[i].Act, events[i].VMName = &a, s.VMName(haven.VMID(strings.ToLower(vm)))
	}
	return events
}

func (c RecordAct) describe(s *State) []Event {
	switch {
	case s.acted(c.Act) != nil:
		return nil
	case c.Action == ActCapReset:
		return acted(c.At, "", "", c.Reason, "%s lets the power-downs so far count no more", c.By)
	case c.Action != "":
		return acted(c.At, c.Host, "", c.Reason, "%s asked for power %s of %s", c.By, c.Action, c.Host)
	case c.Outcome == "":
		return nil // the commands beside it tell
	}
	return acted(c.At, c.Host, "", c.Detail, "%s asked for %s: %s", c.By, c.What, c.Outcome)
}

func (c EndAct) tell(s *State) []Event {
	a := s.acted(Act{By: c.By, At: c.At})
	if a == nil || a.Outcome == c.Outcome {
		return nil
	}
	ended := *a
	ended.Outcome, ended.Detail = c.Outcome, c.Detail
	return s.withAct(acted(c.At, a.Host, "", c.Detail, "what %s asked for, %s, is over: %s", c.By, cmp.Or(string(a.Action), a.What), c.Outcome), ended)
}

func (c ReleaseFenced) tell(s *State) []Event {
	if h := s.Hosts[c.Host]; h == nil || h.Fenced == nil || h.Fenced.Incident != c.Incident {
		return nil
	}
	return acted(c.At, c.Host, "", c.Reason, "%s released %s: it is given VMs again", c.By, c.Host)
}

func (c BeginOn) tell(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && in.On != nil {
		return nil
	}
	return s.about(c.ID, "power-on", c.On.BegunAt, "it is switched on again")
}

func (c EndOn) tell(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && !in.SwitchingOn() {
		return nil
	}
	if c.Failed {
		return s.about(c.ID, "power-on-failed", c.At, because("it was not switched on", c.Detail))
	}
	return s.about(c.ID, "power-on-over", c.At, because("its power is on", c.Detail))
}

func (c ProveDead) tell(s *State) []Event {
	if in := s.Incidents[c.ID]; in != nil && in.Proof != nil {
		return nil
	}
	return one(Event{Kind: "host-proved-dead", At: c.Proof.At, Host: c.Proof.Host, Incident: c.ID, Proof: &c.Proof, Text: cmp.Or(c.Proof.Detail, string(c.Proof.Kind))})
}

func (c ProveOff) tell(s *State) []Event {
	if h := s.Hosts[c.Proof.Host]; h == nil || h.Over() && !c.Unregistered || slices.Contains(h.OffBoots, c.Proof.Boot) && c.Unregistered {
		return nil
	}
	return one(Event{Kind: "host-proved-off", At: c.Proof.At, Host: c.Proof.Host, Proof: &c.Proof, Text: cmp.Or(c.Proof.Detail, "it shut down and is off")})
}

func (c CloseIncident) tell(s *State) []Event {
	if in := s.Incidents[c.ID]; in == nil || !in.Open() {
		return nil
	}
	return s.about(c.ID, "incident-closed", c.Entry.At, because("it is over", c.Outcome))
}
