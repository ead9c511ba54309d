package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// LockRequest is part of the test that file locks on a shared mount work between hosts. It asks a host
// either to lock a probe file and have Peers try to lock it too, or to try to lock File, which another host
// holds.
type LockRequest struct {
	Mount string         `json:"mount"`
	Peers []haven.HostID `json:"peers,omitempty"`
	File  string         `json:"file,omitempty"`
	Slot  int            `json:"slot,omitempty"` // which bytes of File to try
}

// LockAnswer is the result from the child process that runs a lock test.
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
