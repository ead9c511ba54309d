package ledger

import (
	"fmt"
	"slices"
)

func (c Found) tell(s *State) []Event {
	if s.Generation == c.Generation {
		return nil
	}
	return one(Event{Kind: "ledger-founded", At: c.At, Text: fmt.Sprintf("the ledger of cluster %s begins, generation %d, by %s", c.Cluster, c.Generation, c.By)})
}

func (c RegisterHost) tell(s *State) []Event {
	e := Event{At: c.At, Host: c.Host}
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		e.Kind, e.Text = "host-joined", fmt.Sprintf("%s takes part", c.Host)
	case h.Boot != c.Boot:
		e.Kind, e.Text = "host-booted", fmt.Sprintf("%s has booted and takes part again", c.Host)
	case h.State != c.State || h.Incarnation != c.Incarnation || h.Over():
		e.Kind, e.Text = "agent-started", fmt.Sprintf("the agent of %s was started again", c.Host)
	default:
		return nil
	}
	return one(e)
}

func (c ReleaseHost) tell(s *State) []Event {
	if h := s.Hosts[c.Host]; h == nil || h.Released == c.By {
		return nil
	}
	return acted(c.At, c.Host, "", "", "%s says that %s need not be waited for", c.By, c.Host)
}

func (c RemoveHost) tell(s *State) []Event {
	if s.Hosts[c.Host] == nil {
		return nil
	}
	return acted(c.At, c.Host, "", "", "%s removed %s for good", c.By, c.Host)
}

func (c LearnPower) tell(s *State) []Event {
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		return nil
	case c.By != "" && c.Clears > h.Power.Cleared:
		return acted(c.At, c.Host, "", c.Reason, "%s trusts the fence devices of %s again", c.By, c.Host)
	case c.By == "" && c.Distrust != "" && c.Distrust != h.Power.Distrust:
		return one(Event{Kind: "fence-device-distrusted", At: c.At, Host: c.Host, Text: c.Distrust})
	}
	return nil
}

func (c DoubtDevices) tell(s *State) []Event {
	h := s.Hosts[c.Host]
	if h == nil || len(c.Doubts) == 0 && len(h.Power.Doubts) == 0 {
		return nil
	}
	after := PowerTrust{Doubts: c.Doubts}.Blocked()
	switch {
	case after == "":
		return one(Event{Kind: "hold-over", Host: c.Host, Text: "its fence devices seem to be its own again"})
	case after == (PowerTrust{Doubts: h.Power.Doubts}).Blocked():
		return nil
	}
	return one(Event{Kind: "fence-device-mismatch", Host: c.Host, Text: after})
}

func (c DeclareWatchdog) tell(s *State) []Event {
	h := s.Hosts[c.Host]
	switch {
	case h == nil || h.Watchdog.Armed() == c.Watchdog.Armed():
		return nil
	case c.Watchdog.Armed():
		return one(Event{Kind: "watchdog-armed", Host: c.Host, Text: fmt.Sprintf("%s is reset by its watchdog at most %s after its last sign of life", c.Host, c.Watchdog.Bound)})
	}
	return one(Event{Kind: "watchdog-disarmed", Host: c.Host, Text: fmt.Sprintf("the watchdog of %s is not armed any more", c.Host)})
}

func (c SetArmed) tell(s *State) []Event {
	e := Event{Kind: "armed", At: c.At, Text: c.By + " armed recovery"}
	switch {
	case c.Armed && s.Disarm == nil, !c.Armed && s.Disarm != nil && (!c.Now || s.Disarm.Now):
		return nil
	case !c.Armed:
		e.Kind, e.Text = "disarmed", c.By+" disarmed recovery"
	}
	if c.Reason != "" {
		e.Text += ", because: " + c.Reason
	}
	return one(e)
}

func (c SetMaintenance) tell(s *State) []Event {
	h := s.Hosts[c.Host]
	if h == nil {
		return nil
	}
	m := h.Maintenance
	switch {
	case m == nil && (c.LetGo || !c.On), m != nil && c.On && !c.LetGo && !c.replaces(m):
		return nil
	case c.LetGo && m.Keeps == "" && (m.VMs != MaintenanceShutdown || m.LetGo):
		return nil
	case c.LetGo:
		return acted(c.At, c.Host, "", c.Reason, "%s lets the VMs of %s be started elsewhere", c.By, c.Host)
	case !c.On:
		return one(Event{Kind: "maintenance-over", At: c.At, Host: c.Host, Text: fmt.Sprintf("%s ended the maintenance of %s", c.By, c.Host)})
	}
	e := Event{Kind: "maintenance", At: c.At, Host: c.Host, Text: fmt.Sprintf("%s put %s into maintenance", c.By, c.Host)}
	if c.Reason != "" {
		e.Text += ", because: " + c.Reason
	}
	return one(e)
}

func (c RecordDecisions) tell(s *State) (all []Event) {
	for _, d := range c.Decisions {
		if !slices.ContainsFunc(s.Decisions, d.same) {
			all = append(all, Event{Kind: "verdict-changed", At: d.At, Host: d.Host, Text: because(string(d.To), d.Why)})
		}
	}
	return all
}

func (c GrantToken) tell(s *State) []Event {
	if s.Tokens[c.Name] != nil {
		return nil
	}
	return acted(c.At, "", "", "", "%s made the token %s, for a %s", c.By, c.Name, c.Role)
}

func (c RevokeToken) tell(s *State) []Event {
	if t := s.Tokens[c.Name]; t == nil || t.Hash != c.Hash {
		return nil
	}
	return acted(c.At, "", "", "", "%s revoked the token %s", c.By, c.Name)
}
