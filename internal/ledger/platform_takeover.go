package ledger

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// ListGuests begins a takeover, in which a cloud manager recovers the guests of an incident's host.
// If the takeover has begun already, it adds the guests that are not recorded yet.
type ListGuests struct {
	ID      haven.IncidentID `json:"id"`
	Manager haven.Manager    `json:"manager"`
	Name    string           `json:"name"`
	Guests  []ManagedGuest   `json:"guests,omitempty"`
	Down    bool             `json:"down,omitempty"`
	Entry   Entry            `json:"entry"`
}

// SettleGuest records the result of one guest.
type SettleGuest struct {
	Host   haven.HostID     `json:"host"`
	ID     haven.IncidentID `json:"id"`
	Guest  string           `json:"guest"`
	Result GuestResult      `json:"result"`
	To     string           `json:"to,omitempty"`
	Detail string           `json:"detail,omitempty"`
	Entry  Entry            `json:"entry"`
}

// EndTakeover records that every guest of an incident has a result.
type EndTakeover struct {
	ID      haven.IncidentID `json:"id"`
	Outcome string           `json:"outcome"`
	Entry   Entry            `json:"entry"`
}

func (ListGuests) kind() string  { return "list-guests" }
func (SettleGuest) kind() string { return "settle-guest" }
func (EndTakeover) kind() string { return "end-takeover" }

func (ListGuests) since() int  { return platformLevel }
func (SettleGuest) since() int { return platformLevel }
func (EndTakeover) since() int { return platformLevel }

func (c ListGuests) apply(s *State, _ Position) error {
	in, err := s.findOpenIncident(c.ID)
	if err != nil {
		return err
	}
	h := s.Hosts[in.Host]
	old := h.Takeover()
	same := old != nil && old.Incident == c.ID
	switch {
	case h == nil || in.Proof == nil:
		return reject("incident %s has no proof", c.ID)
	case same && old.Down:
		return nil
	case in.TakeoverOutcome != "":
		return reject("the takeover of incident %s is over", c.ID)
	case c.Name == "" || (same && old.Name != c.Name):
		return reject("%q is not the manager's name for host %s", c.Name, h.ID)
	case !same && old.Pending():
		return reject("guests of incident %s have no result yet", old.Incident)
	}
	t := &Takeover{Incident: c.ID, Boot: in.Boot, Manager: c.Manager, Name: c.Name, Down: c.Down}
	if same {
		t.Guests = slices.Clone(old.Guests)
	}
	for _, g := range c.Guests {
		if g.Call, g.Failures = (PlatformCall{}), 0; t.Guest(g.ID) == nil {
			t.Guests = append(t.Guests, g)
		}
	}
	if len(t.Guests) > MaxTakeoverGuests {
		return reject("host %s has %d guests, at most %d are kept", h.ID, len(t.Guests), MaxTakeoverGuests)
	}
	h.platform().Takeover = t
	if in.Step == haven.StepProved && t.Pending() {
		in.Step = haven.StepRestarting
	}
	s.addTimelineEntry(in, c.Entry)
	return nil
}

func (h *Host) platform() *Platform {
	if h.Platform == nil {
		h.Platform = &Platform{}
	}
	return h.Platform
}

func (c SettleGuest) apply(s *State, _ Position) error {
	t := s.Hosts[c.Host].Takeover()
	g := t.Guest(c.Guest)
	known := []GuestResult{GuestRecovered, GuestDeleted, GuestExcluded, GuestNotMoved, GuestFailed, GuestResumed, GuestAbandoned}
	switch {
	case g == nil || t.Incident != c.ID:
		return reject("incident %s has no guest %s", c.ID, c.Guest)
	case !slices.Contains(known, c.Result):
		return reject("%q is not a result", c.Result)
	case g.Result == c.Result:
		return nil
	case g.Result != GuestPending && (!g.Result.AwaitsHost() || c.Result.AwaitsHost()):
		return reject("guest %s is %s already", g.Name, g.Result)
	case g.Call.Open():
		return reject("the outcome of call %d for guest %s is not known", g.Call.N, g.Name)
	}
	g.Result, g.To, g.Detail, g.At = c.Result, c.To, c.Detail, c.Entry.At
	s.noteTakeover(t, c.Entry)
	return nil
}

// noteTakeover adds a line to the incident of a takeover. That may be closed, because the host
// returns later.
func (s *State) noteTakeover(t *Takeover, e Entry) {
	if t == nil {
		return
	}
	if in := s.Incidents[t.Incident]; in != nil {
		s.addTimelineEntry(in, e)
	}
}

func (c SettleGuest) events(s *State) []Event {
	g := s.Hosts[c.Host].Takeover().Guest(c.Guest)
	if g == nil || g.Result == c.Result {
		return nil
	}
	text := plain.Detailed(fmt.Sprintf("%s: %s", g.Name, c.Result), c.Detail)
	return singleEvent(Event{Kind: "guest-settled", At: c.Entry.At, Host: c.Host, VM: g.VM, Incident: c.ID, Text: text})
}

func (c EndTakeover) apply(s *State, _ Position) error {
	in, err := s.findOpenIncident(c.ID)
	switch {
	case err != nil:
		return err
	case in.TakeoverOutcome != "":
		return nil
	case in.Proof == nil || c.Outcome == "":
		return reject("incident %s has no proof, or its takeover no outcome", c.ID)
	case s.TakingOver(in) && s.Hosts[in.Host].Takeover().Pending():
		return reject("guests of incident %s have no result yet", c.ID)
	}
	s.setHold(in, haven.Hold{}, c.Entry)
	in.TakeoverOutcome = c.Outcome
	s.addTimelineEntry(in, c.Entry)
	return nil
}
