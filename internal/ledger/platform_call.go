package ledger

import (
	"slices"

	"github.com/haven-ha/haven"
)

// Purpose is what a call to a cloud manager is for.
type Purpose string

// The purposes of calls.
const (
	PurposeDown    Purpose = "down"    // mark a dead host down
	PurposeRecover Purpose = "recover" // move one of its guests
	PurposeUp      Purpose = "up"      // clear the mark
	PurposeRestart Purpose = "restart" // restart a guest on a living host
)

// BeginPlatformCall records a call before it is sent.
type BeginPlatformCall struct {
	Host    haven.HostID `json:"host"`
	Boot    haven.BootID `json:"boot"`
	Purpose Purpose      `json:"purpose"`
	// Guest and After are for PurposeRecover. After is the number of the guest's previous call.
	Guest string `json:"guest,omitempty"`
	After uint64 `json:"after,omitempty"`
	// VM is for PurposeRestart.
	VM    haven.VMID   `json:"vm,omitempty"`
	Call  PlatformCall `json:"call"`
	Entry Entry        `json:"entry"`
}

// EndPlatformCall records the outcome of a call.
type EndPlatformCall struct {
	Host   haven.HostID `json:"host"`
	N      uint64       `json:"n"`
	State  CallState    `json:"state"`
	Job    string       `json:"job,omitempty"`
	Detail string       `json:"detail,omitempty"`
	Entry  Entry        `json:"entry"`
}

// ClearMark records that the manager no longer has a host marked down.
type ClearMark struct {
	Host haven.HostID `json:"host"`
	// After is the number of the latest call about the host.
	After uint64 `json:"after"`
	Entry Entry  `json:"entry"`
}

func (BeginPlatformCall) kind() string { return "begin-platform-call" }
func (EndPlatformCall) kind() string   { return "end-platform-call" }
func (ClearMark) kind() string         { return "clear-mark" }

func (BeginPlatformCall) since() int { return platformLevel }
func (EndPlatformCall) since() int   { return platformLevel }
func (ClearMark) since() int         { return platformLevel }

// FindCall returns a call by its number, or nil, and the guest that it is to recover, if any.
func (p *Platform) FindCall(n uint64) (*PlatformCall, *ManagedGuest) {
	if p == nil || n == 0 {
		return nil, nil
	}
	if p.Call.N == n {
		return &p.Call, nil
	}
	if i := slices.IndexFunc(p.Restarts, func(r GuestRestart) bool { return r.Call.N == n }); i >= 0 {
		return &p.Restarts[i].Call, nil
	}
	if t := p.Takeover; t != nil {
		if i := slices.IndexFunc(t.Guests, func(g ManagedGuest) bool { return g.Call.N == n }); i >= 0 {
			return &t.Guests[i].Call, &t.Guests[i]
		}
	}
	return nil, nil
}

// CheckAllowed returns why the call must not be sent in this state, or nil. The master asks again right
// before it sends.
func (c BeginPlatformCall) CheckAllowed(s *State) error {
	h := s.Hosts[c.Host]
	if h == nil || h.Boot != c.Boot {
		return reject("host %s is not registered with boot %s", c.Host, c.Boot)
	}
	t := h.Takeover()
	switch c.Purpose {
	case PurposeDown, PurposeRecover:
		if t == nil || !s.AllowsTakeover(t.Incident) {
			return rejectReworded(oldNotDead, "host %s is not confirmed off", c.Host)
		}
		if !s.ArmedFor(t.Incident) {
			return reject("recovery is disarmed by %s", s.Disarm.By)
		}
		return nil
	case PurposeUp:
		if t == nil || h.Platform.MarkedDownAs == "" || h.Boot == t.Boot {
			return reject("Haven did not mark host %s down, or the host has not returned", c.Host)
		}
	case PurposeRestart:
		if h.Maintenance != nil {
			return reject("host %s is in maintenance by %s", c.Host, h.Maintenance.By)
		}
	default:
		return reject("%q is not the purpose of a call", c.Purpose)
	}
	if s.Disarm != nil {
		return reject("recovery is disarmed by %s", s.Disarm.By)
	}
	return s.checkCurrentBoot(c.Host, c.Boot)
}

// mayRecover rejects a second recovery call for a guest while the first may be in effect. The exception
// is a call for a different step after an accepted call, such as a start after a stop.
func (c BeginPlatformCall) mayRecover(t *Takeover) error {
	g := t.Guest(c.Guest)
	switch {
	case g == nil || g.Result != GuestPending || !t.Down:
		return reject("guest %s does not wait for recovery, or its host is not marked down", c.Guest)
	case g.Call.N != c.After:
		return reject("the latest call for guest %s is %d, not %d", g.Name, g.Call.N, c.After)
	case g.Call.Open() || (g.Call.State == CallAccepted && g.Call.Step == c.Call.Step):
		return reject("call %d for guest %s may be in effect", g.Call.N, g.Name)
	}
	return nil
}

func (c BeginPlatformCall) apply(s *State, at Position) error {
	h := s.Hosts[c.Host]
	if h != nil && h.Platform != nil && c.Call.N <= h.Platform.Calls {
		if known, _ := h.Platform.FindCall(c.Call.N); known != nil && known.Term == c.Call.Term && known.At.Equal(c.Call.At) {
			return nil
		}
		return reject("call %d does not follow %d", c.Call.N, h.Platform.Calls)
	}
	if err := c.CheckAllowed(s); err != nil {
		return err
	}
	if c.Call.N == 0 || c.Call.Term != (haven.Term{Generation: s.Generation, Term: at.Term}) {
		return reject("call %d of term %s in a log entry of term %d.%d", c.Call.N, c.Call.Term, s.Generation, at.Term)
	}
	call, t := c.Call, h.Takeover()
	call.State, call.Job, call.Detail = CallOpen, "", ""
	switch c.Purpose {
	case PurposeRecover:
		if err := c.mayRecover(t); err != nil {
			return err
		}
		t.Guest(c.Guest).Call = call
	case PurposeDown, PurposeUp:
		if call.MarksHostDown = call.MarksHostDown && c.Purpose == PurposeDown && h.Platform.MarkedDownAs == ""; call.MarksHostDown {
			h.Platform.MarkedDownAs = t.Name
		}
		h.Platform.Call = call
	case PurposeRestart:
		p := h.platform()
		// Dropped calls must not evict those that count towards the limit of restarts.
		p.Restarts = slices.DeleteFunc(p.Restarts, func(r GuestRestart) bool { return r.VM == c.VM && r.Call.State == CallDropped })
		p.Restarts = keepLast(append(p.Restarts, GuestRestart{VM: c.VM, Call: call}), MaxGuestRestarts)
	}
	h.Platform.Calls = call.N
	s.noteTakeover(t, c.Entry)
	return nil
}

func (c EndPlatformCall) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil {
		return notRegistered(c.Host)
	}
	call, g := h.Platform.FindCall(c.N)
	switch {
	case call == nil || !slices.Contains([]CallState{CallAccepted, CallFailed, CallRefused, CallDropped}, c.State):
		return reject("host %s has no call %d, or %q is not an outcome", c.Host, c.N, c.State)
	case call.State == c.State:
		return nil
	case !call.Open() && (call.State != CallAccepted || c.State != CallFailed):
		return reject("call %d about host %s is %s already", c.N, c.Host, call.State)
	}
	if call.State, call.Detail = c.State, c.Detail; c.Job != "" {
		call.Job = c.Job
	}
	if g != nil && (c.State == CallFailed || c.State == CallRefused) {
		g.Failures++
	}
	if call.MarksHostDown && (c.State == CallRefused || c.State == CallDropped) {
		h.Platform.MarkedDownAs = ""
	}
	s.noteTakeover(h.Takeover(), c.Entry)
	return nil
}

func (c ClearMark) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil || h.Platform == nil || h.Platform.Call.N != c.After {
		return reject("the latest call about host %s is not %d", c.Host, c.After)
	}
	if h.Platform.MarkedDownAs != "" {
		h.Platform.MarkedDownAs = ""
		s.noteTakeover(h.Takeover(), c.Entry)
	}
	return nil
}
