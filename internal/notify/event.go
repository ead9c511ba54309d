package notify

import (
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Severity says how urgent an event is.
type Severity int

// The severities, in ascending order.
const (
	Info     Severity = iota + 1 // no action is needed
	Warning                      // something needs attention
	Critical                     // a VM is down, or a person must act
)

// String returns the severity's stable name.
func (s Severity) String() string {
	switch s {
	case Info:
		return "info"
	case Warning:
		return "warning"
	case Critical:
		return "critical"
	}
	return "unknown"
}

// ParseSeverity returns the severity with the given name, or false if there is none.
func ParseSeverity(word string) (Severity, bool) {
	for _, s := range []Severity{Info, Warning, Critical} {
		if s.String() == word {
			return s, true
		}
	}
	return 0, false
}

// Event is an occurrence that operators are notified of.
type Event struct {
	// ID is the same each time an occurrence is reported, even by another master, so that receivers can
	// recognise duplicates.
	ID       string           `json:"id"`
	Kind     string           `json:"kind"` // a stable name; see Catalogue.Lookup
	Severity Severity         `json:"-"`
	Cluster  string           `json:"cluster"`
	By       haven.HostID     `json:"by"` // the host whose agent sends it
	Host     haven.HostID     `json:"host,omitempty"`
	VM       haven.VMID       `json:"vm,omitempty"`
	Incident haven.IncidentID `json:"incident,omitempty"`
	Time     time.Time        `json:"time"`
	// Title says what happened in one sentence, for the subject of a mail.
	Title string `json:"title,omitempty"`
	Text  string `json:"text"`
	// VMName is the name of VM, if it is known.
	VMName string `json:"vm_name,omitempty"`
	// Hold is the reason of the hold that the event is about.
	Hold string `json:"hold,omitempty"`
	// Do is advice for the operator, with the exact command. It is empty if no action is needed.
	Do string `json:"do,omitempty"`
	// Also has the advice for further problems that the same message reports, each after its title.
	Also []string `json:"also,omitempty"`
	// Conversation replaces the ID that Thread returns, unless it is empty.
	Conversation string `json:"-"`
	// Reminder is set if the event was sent before, possibly by another agent.
	Reminder bool     `json:"reminder,omitempty"`
	Audience Audience `json:"-"`
	// Resolves is the severity of the earlier event that this event resolves. Targets whose minimum
	// severity admitted the earlier event receive this one too.
	Resolves Severity `json:"-"`
}

// Audience selects the targets of an event by their setting "events", which asks either for all events
// or for brief messages only.
type Audience int

// The audiences.
const (
	Everyone     Audience = iota
	OnlyDetailed          // a single step, or something that the status describes
	OnlyBrief             // a message about a change of the status
)

// NewID builds an event ID. The parts, such as incident, host and VM, must distinguish the event from
// all others of its kind. Empty parts are omitted.
func NewID(kind string, parts ...string) string {
	id := []string{kind}
	for _, p := range parts {
		if p != "" {
			id = append(id, p)
		}
	}
	return clean(strings.Join(id, "/"), maxID)
}

// Size limits of an event's fields, in bytes.
const (
	maxID   = 256
	maxText = 4096
)

// Thread returns an ID that groups related events: that of the conversation or the incident, or else the event's own.
func (e Event) Thread() string {
	if e.Conversation != "" {
		return e.Conversation
	}
	if e.Incident != "" {
		return NewID("incident", string(e.Incident))
	}
	return e.ID
}

// sanitized returns e with all text fields cleaned, and with Warning in place of an invalid severity.
func (e Event) sanitized() Event {
	e.ID, e.Kind, e.Cluster = clean(e.ID, maxID), clean(e.Kind, maxID), clean(e.Cluster, maxID)
	e.Host, e.By = haven.HostID(clean(string(e.Host), maxID)), haven.HostID(clean(string(e.By), maxID))
	e.VM, e.Incident = haven.VMID(clean(string(e.VM), maxID)), haven.IncidentID(clean(string(e.Incident), maxID))
	e.Text, e.Do = clean(e.Text, maxText), clean(e.Do, maxText)
	e.Title, e.VMName, e.Hold = clean(e.Title, maxID), clean(e.VMName, maxID), clean(e.Hold, maxID)
	e.Conversation, e.Also = clean(e.Conversation, maxID), slices.Clone(e.Also)
	for i := range e.Also {
		e.Also[i] = clean(e.Also[i], maxText)
	}
	if e.Severity < Info || e.Severity > Critical {
		e.Severity = Warning
	}
	return e
}

// clean replaces control characters, line breaks and invalid UTF-8, and truncates s to limit bytes.
func clean(s string, limit int) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || (r >= 0x7f && r < 0xa0) || r == '\u2028' || r == '\u2029' {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
	return plain.Fit(s, limit)
}
