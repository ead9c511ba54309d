package ledger

import (
	"cmp"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// Event is what a command means for people and for what they look at.
type Event struct {
	Kind     string
	At       time.Time // the master's; zero when the command has no stamp
	Host     haven.HostID
	VM       haven.VMID
	Incident haven.IncidentID
	Text     string
	// What follows helps to render Text, and may be empty.
	VMName string
	Proof  *haven.Proof // of an event that reports a proof
	Act    *Act         // of an event that reports an audit entry
}

// teller is a command that people may want to know of. It is asked before it is
// applied, and says nothing when it changes nothing. All agents say the same.
type teller interface {
	tell(s *State) []Event
}

// Tell says what a command means, of the state that it is about to be applied to.
func (s *State) Tell(c Command) (all []Event) {
	t, ok := c.(teller)
	if !ok {
		return nil
	}
	// A mistake in words for people must not end every agent at the same log entry,
	// again and again.
	defer func() {
		if recover() != nil {
			all = one(Event{Kind: c.kind(), Text: untold})
		}
	}()
	all = t.tell(s)
	for i := range all {
		all[i].VMName = cmp.Or(all[i].VMName, s.VMName(all[i].VM))
	}
	return all
}

const untold = "this change could not be put into words"

func one(e Event) []Event { return []Event{e} }

// because says something with what is behind it, if there is a word about that.
func because(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}

// acted is an event of something that an operator did.
func acted(at time.Time, host haven.HostID, vm haven.VMID, reason, format string, args ...any) []Event {
	text := fmt.Sprintf(format, args...)
	if reason != "" {
		text += ", because: " + reason
	}
	return one(Event{Kind: "operator-acted", At: at, Host: host, VM: vm, Text: text})
}

// VMName returns a VM's name, or "" if the ledger does not have the VM.
func (s *State) VMName(id haven.VMID) string {
	if s == nil || s.VMs[id] == nil {
		return ""
	}
	return s.VMs[id].Name
}

// nameOf is a VM's name, or its UUID when the ledger does not have it.
func (s *State) nameOf(id haven.VMID) string {
	if vm := s.VMs[id]; vm != nil && vm.Name != "" {
		return vm.Name
	}
	return string(id)
}

// about makes an event of an incident.
func (s *State) about(id haven.IncidentID, kind string, at time.Time, text string) []Event {
	e := Event{Kind: kind, At: at, Incident: id, Text: text}
	if in := s.Incidents[id]; in != nil {
		e.Host = in.Host
	}
	return one(e)
}
