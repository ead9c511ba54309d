package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// In this file, "platform" and "manager" both mean the cloud manager, and a call is a request to its API.

// Limits of one host's record.
const (
	MaxTakeoverGuests = 2048
	MaxGuestRestarts  = 64
)

// Platform is what Haven has asked a cloud manager to do about one host.
type Platform struct {
	// Calls is the number of the latest call.
	Calls uint64 `json:"calls,omitempty"`
	// MarkedDownAs is the manager's name for the host, while Haven may have marked it down there.
	MarkedDownAs string `json:"marked,omitempty"`
	// Call is the latest call about the host itself.
	Call PlatformCall `json:"call,omitzero"`
	// Takeover is the recovery after the host's latest failure.
	Takeover *Takeover `json:"takeover,omitempty"`
	// Restarts are the latest restarts of guests on it, oldest first.
	Restarts []GuestRestart `json:"restarts,omitempty"`
}

// Takeover is the recovery of a failed host's guests by their manager.
type Takeover struct {
	Incident haven.IncidentID `json:"incident"`
	Boot     haven.BootID     `json:"boot"`
	Manager  haven.Manager    `json:"manager"`
	Name     string           `json:"name"` // the manager's name for the host
	// Down is set once the manager treats the host as failed, and Guests is complete.
	Down   bool           `json:"down,omitempty"`
	Guests []ManagedGuest `json:"guests,omitempty"`
}

// ManagedGuest is a guest of a failed host. The fields up to ImageDisk are the manager's listing.
type ManagedGuest struct {
	ID        string     `json:"id"`
	VM        haven.VMID `json:"vm,omitempty"`
	Name      string     `json:"name"`
	Domain    string     `json:"domain,omitempty"`
	State     string     `json:"state,omitempty"`
	Kind      string     `json:"kind,omitempty"`
	Stopped   bool       `json:"stopped,omitempty"`
	System    bool       `json:"system,omitempty"`
	HA        bool       `json:"ha,omitempty"`
	Groups    []string   `json:"groups,omitempty"`
	ImageDisk bool       `json:"image_disk,omitempty"`

	Priority haven.Priority `json:"priority,omitempty"`
	Result   GuestResult    `json:"result,omitempty"`
	// To is the manager's name for the host that it was recovered on.
	To     string    `json:"to,omitempty"`
	Detail string    `json:"detail,omitempty"`
	At     time.Time `json:"at,omitzero"` // of the result
	// Call is the latest recovery call, and Failures counts those that were refused or failed.
	Call     PlatformCall `json:"call,omitzero"`
	Failures int          `json:"failures,omitempty"`
}

// GuestResult is the outcome of a guest's recovery.
type GuestResult string

// The results. Only GuestNotMoved and GuestFailed may be followed by another, once the host is back.
const (
	GuestPending   GuestResult = ""
	GuestRecovered GuestResult = "recovered" // it is on another host
	GuestDeleted   GuestResult = "deleted"
	GuestExcluded  GuestResult = "excluded"  // its owner or the operator wants no recovery
	GuestNotMoved  GuestResult = "left"      // it may not or need not be moved, and waits for its host
	GuestFailed    GuestResult = "failed"    // the manager could not move it
	GuestResumed   GuestResult = "resumed"   // it runs on its own host again
	GuestAbandoned GuestResult = "abandoned" // Haven does nothing more for it
)

// AwaitsHost reports whether the guest is to be started again when its host is back.
func (r GuestResult) AwaitsHost() bool { return r == GuestNotMoved || r == GuestFailed }

// GuestRestart is one call to restart a guest on the host that it is on.
type GuestRestart struct {
	VM   haven.VMID   `json:"vm"`
	Call PlatformCall `json:"call"`
}

// PlatformCall is one request that changes a cloud manager's state. It is recorded before it is sent (P7).
type PlatformCall struct {
	N       uint64        `json:"n"` // counts the calls about one host and its guests
	Step    string        `json:"step"`
	Term    haven.Term    `json:"term"`
	By      haven.HostID  `json:"by"`
	At      time.Time     `json:"at"`
	Timeout time.Duration `json:"timeout"`
	// PreviousAttempt is the manager's latest attempt at the guest, as read before the call.
	PreviousAttempt string `json:"before,omitempty"`
	// MarksHostDown is set if it is the first call that marks the host down.
	MarksHostDown bool      `json:"marks,omitempty"`
	State         CallState `json:"state,omitempty"`
	Job           string    `json:"job,omitempty"`
	Detail        string    `json:"detail,omitempty"`
}

// CallState is the last known state of a call.
type CallState string

// The states of a call.
const (
	CallOpen     CallState = ""         // it may be on its way, or have arrived
	CallAccepted CallState = "accepted" // the manager has taken it
	CallFailed   CallState = "failed"   // the manager took it, and could not carry it out
	CallRefused  CallState = "refused"  // the manager has rejected it
	CallDropped  CallState = "dropped"  // it was not sent, was rate-limited, or never arrived
)

// Open reports whether there is a call, and its outcome is not known.
func (c PlatformCall) Open() bool { return c.N != 0 && c.State == CallOpen }

// InEffect reports whether the manager has, or may have, accepted the call without failing at it.
func (c PlatformCall) InEffect() bool { return c.Open() || c.State == CallAccepted }

// Takeover returns the record of the host's latest failure, or nil.
func (h *Host) Takeover() *Takeover {
	if h == nil || h.Platform == nil {
		return nil
	}
	return h.Platform.Takeover
}

// Guest finds a guest by the manager's ID, or returns nil.
func (t *Takeover) Guest(id string) *ManagedGuest {
	if t == nil {
		return nil
	}
	for i := range t.Guests {
		if t.Guests[i].ID == id {
			return &t.Guests[i]
		}
	}
	return nil
}

// Pending reports whether a guest has no result yet.
func (t *Takeover) Pending() bool {
	return t != nil && slices.ContainsFunc(t.Guests, func(g ManagedGuest) bool { return g.Result == GuestPending })
}

// abandonGuests gives up, after a restore, the guests that have no call in effect. Their owners may
// have stopped them since. If the host is confirmed off again, they are listed again.
func (t *Takeover) abandonGuests() {
	for i := 0; t != nil && i < len(t.Guests); i++ {
		if g := &t.Guests[i]; g.Result.AwaitsHost() || (g.Result == GuestPending && !g.Call.InEffect()) {
			g.Result, g.Detail = GuestAbandoned, "the ledger was restored"
		}
	}
}

// AllowsTakeover reports whether a manager may be told that an incident's host is dead. The end of
// a boot is not enough: in a newer one, the manager's own agent may start guests there.
func (s *State) AllowsTakeover(id haven.IncidentID) bool {
	in := s.Incidents[id]
	if in == nil || !in.Open() || in.Proof == nil || in.Proof.Kind == haven.ProofReboot || in.TakeoverOutcome != "" {
		return false
	}
	h := s.Hosts[in.Host]
	return h != nil && h.Boot == in.Boot && h.HasProof()
}

// ArmedFor reports whether recovery is armed, or is to finish this incident before it is disarmed.
func (s *State) ArmedFor(id haven.IncidentID) bool {
	return s.Disarm == nil || slices.Contains(s.Disarm.Finishing, id)
}

// TakingOver reports whether the takeover of an open incident has begun and not ended.
func (s *State) TakingOver(in *Incident) bool {
	t := s.Hosts[in.Host].Takeover()
	return t != nil && t.Incident == in.ID && in.Open() && in.TakeoverOutcome == ""
}
