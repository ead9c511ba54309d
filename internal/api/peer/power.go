package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// PowerRequest asks an agent to reach a host's fence device for the caller, who
// cannot. It asks for the power state unless Identity, Parts or Action is set.
type PowerRequest struct {
	Host   haven.HostID `json:"host"`
	Device string       `json:"device"` // its key
	// Target is a digest of what the device acts on. An agent whose settings differ refuses.
	Target   string            `json:"target,omitempty"`
	Identity bool              `json:"identity,omitempty"`
	Parts    bool              `json:"parts,omitempty"`   // one step of a reading of the sensors
	Action   haven.FenceAction `json:"action,omitempty"`  // off, on or blink
	Light    *int              `json:"light_s,omitempty"` // how long to blink, in seconds; 0 turns the light off
	// GUID is that of the device for which the action is meant, or empty for any.
	GUID string `json:"guid,omitempty"`
	// Permit is checked at PathPermit just before a command is sent.
	Permit string        `json:"permit,omitempty"`
	Limit  client.Millis `json:"limit_ms"`
	Term   haven.Term    `json:"term"`
}

// PowerAnswer is the device's response, or the reason why there was none.
type PowerAnswer struct {
	State haven.PowerState `json:"state,omitempty"`
	GUID  string           `json:"guid,omitempty"`
	// Restore is the BMC's power restore policy: what the host does when mains power returns.
	Restore string `json:"restore,omitempty"`
	Failed  string `json:"failed,omitempty"` // auth, privilege, unreachable, busy, unsupported, rejected, not-permitted or other
	Detail  string `json:"detail,omitempty"`
	NewPin  string `json:"new_pin,omitempty"` // the fingerprint of the BMC's key, if it is not the pinned one
	// Parts is a complete reading of the sensors. Unfinished means that it needs another step.
	Parts      []haven.Part `json:"parts,omitempty"`
	Unfinished bool         `json:"unfinished,omitempty"`
}

// PermitRequest asks whether a power command may still be sent.
type PermitRequest struct {
	Permit string `json:"permit"`
}

// PermitAnswer is given after the master verified that it leads and that the
// host is still to be fenced.
type PermitAnswer struct {
	Valid bool   `json:"stands"`
	Why   string `json:"why,omitempty"`
}
