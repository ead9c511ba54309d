package ledger

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven/internal/plain"
)

func (c Found) events(s *State) []Event {
	if s.Generation == c.Generation {
		return nil
	}
	return singleEvent(Event{Kind: "ledger-founded", At: c.At, Text: fmt.Sprintf("Cluster %s was initialised by %s (ledger generation %d)", c.Cluster, c.By, c.Generation)})
}

func (c RegisterHost) events(s *State) []Event {
	e := Event{At: c.At, Host: c.Host}
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		e.Kind, e.Text = "host-joined", fmt.Sprintf("%s joined the cluster", c.Host)
	case h.Boot != c.Boot:
		e.Kind, e.Text = "host-booted", fmt.Sprintf("%s rebooted and rejoined the cluster", c.Host)
	case h.State != c.State || h.Incarnation != c.Incarnation || h.ConfirmedOff():
		e.Kind, e.Text = "agent-started", fmt.Sprintf("The agent on %s restarted", c.Host)
	default:
		return nil
	}
	return singleEvent(e)
}

func (c ReleaseHost) events(s *State) []Event {
	if h := s.Hosts[c.Host]; h == nil || h.ReleasedBy == c.By {
		return nil
	}
	return operatorEvent(c.At, c.Host, "", "", "%s released %s: recovery no longer waits for its report", c.By, c.Host)
}

func (c RemoveHost) events(s *State) []Event {
	if s.Hosts[c.Host] == nil {
		return nil
	}
	return operatorEvent(c.At, c.Host, "", "", "%s removed %s from the cluster", c.By, c.Host)
}

func (c LearnPower) events(s *State) []Event {
	h := s.Hosts[c.Host]
	switch {
	case h == nil:
		return nil
	case c.By != "" && c.NewClearCount > h.Power.ClearCount:
		return operatorEvent(c.At, c.Host, "", c.Reason, "%s trusts the fence devices of %s again", c.By, c.Host)
	case c.By == "" && c.Distrust != "" && c.Distrust != h.Power.Distrust:
		return singleEvent(Event{Kind: "fence-device-distrusted", At: c.At, Host: c.Host, Text: fmt.Sprintf("The fence device of %s is not trusted: %s", c.Host, c.Distrust)})
	}
	return nil
}

func (c DoubtDevices) events(s *State) []Event {
	h := s.Hosts[c.Host]
	if h == nil || (len(c.Doubts) == 0 && len(h.Power.Doubts) == 0) {
		return nil
	}
	after := PowerTrust{Doubts: c.Doubts}.WhyBlocked()
	switch {
	case after == "":
		return singleEvent(Event{Kind: "hold-over", Host: c.Host, Text: fmt.Sprintf("%s's fence devices match the host again", c.Host)})
	case after == (PowerTrust{Doubts: h.Power.Doubts}).WhyBlocked():
		return nil
	}
	return singleEvent(Event{Kind: "fence-device-mismatch", Host: c.Host, Text: plain.WithSubject(c.Host, after)})
}

func (c DeclareWatchdog) events(s *State) []Event {
	h := s.Hosts[c.Host]
	switch {
	case h == nil || h.Watchdog.Armed() == c.Watchdog.Armed():
		return nil
	case c.Watchdog.Armed():
		return singleEvent(Event{Kind: "watchdog-armed", Host: c.Host, Text: fmt.Sprintf("%s armed its watchdog, which resets it within %s of its last heartbeat", c.Host, plain.Duration(c.Watchdog.Bound))})
	}
	return singleEvent(Event{Kind: "watchdog-disarmed", Host: c.Host, Text: fmt.Sprintf("%s disarmed its watchdog", c.Host)})
}

func (c SetArmed) events(s *State) []Event {
	e := Event{Kind: "armed", At: c.At, Text: c.By + " armed recovery"}
	switch {
	case c.Armed && s.Disarm == nil, !c.Armed && s.Disarm != nil && (!c.Now || s.Disarm.Now):
		return nil
	case !c.Armed:
		e.Kind, e.Text = "disarmed", c.By+" disarmed recovery"
	}
	e.Text = withReason(e.Text, c.Reason)
	return singleEvent(e)
}

func (c SetMaintenance) events(s *State) []Event {
	h := s.Hosts[c.Host]
	if h == nil {
		return nil
	}
	m := h.Maintenance
	switch {
	case m == nil && (c.AllowStartElsewhere || !c.On), m != nil && c.On && !c.AllowStartElsewhere && !c.replaces(m):
		return nil
	case c.AllowStartElsewhere && m.HeldBoot == "" && (m.VMs != MaintenanceShutdown || m.AllowStartElsewhere):
		return nil
	case c.AllowStartElsewhere:
		return operatorEvent(c.At, c.Host, "", c.Reason, "%s allowed the VMs of %s to restart elsewhere", c.By, c.Host)
	case !c.On:
		return singleEvent(Event{Kind: "maintenance-over", At: c.At, Host: c.Host, Text: fmt.Sprintf("%s ended the maintenance of %s", c.By, c.Host)})
	}
	e := Event{Kind: "maintenance", At: c.At, Host: c.Host, Text: fmt.Sprintf("%s put %s into maintenance", c.By, c.Host)}
	e.Text = withReason(e.Text, c.Reason)
	return singleEvent(e)
}

func (c RecordDecisions) events(s *State) (all []Event) {
	for _, d := range c.Decisions {
		if !slices.ContainsFunc(s.Decisions, d.same) {
			all = append(all, Event{Kind: "verdict-changed", At: d.At, Host: d.Host, Text: plain.HostIs(d.Host, d.To, d.Why)})
		}
	}
	return all
}

func (c GrantToken) events(s *State) []Event {
	if s.Tokens[c.Name] != nil {
		return nil
	}
	return operatorEvent(c.At, "", "", "", "%s created the API token %q (%s)", c.By, c.Name, c.Role)
}

func (c RevokeToken) events(s *State) []Event {
	if t := s.Tokens[c.Name]; t == nil || t.Hash != c.Hash {
		return nil
	}
	return operatorEvent(c.At, "", "", "", "%s revoked the API token %q", c.By, c.Name)
}
