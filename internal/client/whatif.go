package client

import "github.com/haven-ha/haven"

// WhatIf is what would happen if one host failed now. All times are estimates, counted from the failure.
type WhatIf struct {
	Host haven.HostID `json:"host"`
	// Master means that the host is the master. Election is then how long its successor's
	// election takes; the other times include it.
	Master   bool   `json:"master,omitempty"`
	Election Millis `json:"election_ms,omitempty"`
	Summary  string `json:"summary"`
	// Cases are hung, power-lost (the BMC still answers) and mains-lost (it does not), in this order.
	Cases []WhatIfCase `json:"cases"`
	// Locks are the waits for the host's locks. The times include those that are known.
	Locks []LockWait `json:"locks,omitempty"`
}

// Outcome says how many of a failed host's VMs would restart.
type Outcome string

// The outcomes. Unprotected VMs do not count.
const (
	OutcomeRecovers Outcome = "recovers"
	OutcomePartial  Outcome = "partial"
	OutcomeBlocked  Outcome = "blocked"
	OutcomeNothing  Outcome = "nothing-to-do"
	// OutcomeUnknown means that no VM is sure to stay down, and not all are sure to restart.
	OutcomeUnknown Outcome = "unknown"
)

// WhatIfCase is one way in which the host fails.
type WhatIfCase struct {
	Cause   string  `json:"cause"`
	Title   string  `json:"title"`
	Outcome Outcome `json:"outcome"`
	Summary string  `json:"summary"`
	// Proof is how the host would be confirmed off, or empty if it could not be.
	Proof     haven.ProofKind `json:"proof,omitempty"`
	ProofText string          `json:"proof_text"`
	Proved    Millis          `json:"proved_ms,omitempty"`
	// Total is when the last VM that finds a host runs again.
	Total Millis `json:"total_ms,omitempty"`
	// Fix is what an operator would have to do.
	Fix string     `json:"fix,omitempty"`
	VMs []WhatIfVM `json:"vms"`
}

// WhatIfVM is what would become of one VM. It restarts if To or RecoveredBy is set.
type WhatIfVM struct {
	VM          haven.VMID    `json:"vm"`
	Name        string        `json:"name"`
	MemoryMiB   uint64        `json:"memory_mib,omitempty"`
	To          haven.HostID  `json:"to,omitempty"`
	Runs        Millis        `json:"runs_ms,omitempty"`
	RecoveredBy haven.Manager `json:"recovered_by,omitempty"`
	// Unprotected is set if neither Haven nor a cloud manager would restart the VM.
	Unprotected bool `json:"unprotected,omitempty"`
	// Uncertain is set if it is not known whether the VM would restart.
	Uncertain bool   `json:"uncertain,omitempty"`
	Hold      string `json:"hold,omitempty"` // the reason only
	// Why is the reason why the VM would not restart, or might not.
	Why   string   `json:"why,omitempty"`
	Notes []string `json:"notes,omitempty"`
}
