package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/explain/doctor"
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

// PathBugReport is where an agent returns its host's part of a bug report.
const PathBugReport = "/v1/agent/bug-report"

// BugReportRequest asks for a host's part of a bug report.
type BugReportRequest struct {
	MaxBytes int `json:"max_bytes"`
}
