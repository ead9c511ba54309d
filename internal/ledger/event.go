package ledger

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Event describes the effect of a command to operators. Events are not part of the state.
type Event struct {
	Kind     string
	At       time.Time // by the master's clock; zero if the command has no timestamp
	Host     haven.HostID
	VM       haven.VMID
	Incident haven.IncidentID
	Text     string
	VMName   string
}

// eventSource is a command that has events. events is called before the command is applied,
// and returns none if the command would change nothing.
type eventSource interface {
	events(s *State) []Event
}

// EventsOf returns the events of a command that is about to be applied.
func (s *State) EventsOf(c Command) (all []Event) {
	t, ok := c.(eventSource)
	if !ok {
		return nil
	}
	// A bug in a description must not crash every agent at the same log entry.
	defer func() {
		if recover() != nil {
			all = singleEvent(Event{Kind: c.kind(), Text: undescribed})
		}
	}()
	all = t.events(s)
	for i := range all {
		all[i].VMName = cmp.Or(all[i].VMName, s.VMName(all[i].VM))
	}
	return all
}

const undescribed = "no description is available for this change"

func singleEvent(e Event) []Event { return []Event{e} }

// withReason adds an operator's reason, if there is one.
func withReason(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + " (reason: " + reason + ")"
}

// operatorEvent returns the event for an operator's action.
func operatorEvent(at time.Time, host haven.HostID, vm haven.VMID, reason, format string, args ...any) []Event {
	return singleEvent(Event{Kind: "operator-acted", At: at, Host: host, VM: vm, Text: withReason(fmt.Sprintf(format, args...), reason)})
}

// VMName returns a VM's name, or "" if the ledger does not have the VM.
func (s *State) VMName(id haven.VMID) string {
	if s == nil || s.RecordOf(id) == nil {
		return ""
	}
	return s.RecordOf(id).Name
}

// nameOf is a VM's name, or its UUID when the ledger does not have it.
func (s *State) nameOf(id haven.VMID) string {
	if vm := s.RecordOf(id); vm != nil && vm.Name != "" {
		return vm.Name
	}
	return string(id)
}

// incidentEvent returns an event of an incident. In headline, {host} stands for the incident's host.
func (s *State) incidentEvent(id haven.IncidentID, kind string, at time.Time, headline, detail string) []Event {
	e := Event{Kind: kind, At: at, Incident: id}
	if in := s.Incidents[id]; in != nil {
		e.Host = in.Host
	}
	e.Text = plain.Detailed(strings.Replace(headline, "{host}", string(e.Host), 1), detail)
	return singleEvent(e)
}
