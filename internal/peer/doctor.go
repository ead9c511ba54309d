package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/doctor"
)

// PathFacts is where a host is asked what it finds out about itself.
const PathFacts = "/v1/agent/facts"

// The routes between agents for storage locks.
const (
	PathLockPlaces = "/v1/agent/locks"      // where a host's VMs hold locks
	PathLockHold   = "/v1/agent/locks/hold" // hold a probe lock and have peers try it
	PathLockTry    = "/v1/agent/locks/try"
)

// LockRequest asks a host to hold a lock for Peers to try, or to try the lock on File.
type LockRequest struct {
	Mount string         `json:"mount"`
	Peers []haven.HostID `json:"peers,omitempty"`
	File  string         `json:"file,omitempty"`
	Slot  int            `json:"slot,omitempty"` // which bytes of File to try
}

// LockAnswer is a lock child's result.
type LockAnswer struct {
	Resolved map[string]string  `json:"resolved,omitempty"`
	File     string             `json:"file,omitempty"` // the probe file that is now locked
	Outcome  doctor.LockOutcome `json:"outcome,omitempty"`
	Detail   string             `json:"detail,omitempty"`
}
