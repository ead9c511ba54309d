package peer

import (
	"github.com/haven-ha/haven"
)

// RemediateRequest asks an agent to remediate a stuck VM on its host.
type RemediateRequest struct {
	VM     haven.VMID   `json:"vm"`
	Epoch  haven.Epoch  `json:"epoch"`
	Boot   haven.BootID `json:"boot"`
	N      int          `json:"n"`  // the remediation's number in the ledger
	Action string       `json:"do"` // resume, reset or stop
	Term   haven.Term   `json:"term"`
}

// ConfirmRemediationAnswer is the master's answer on whether a remediation is still valid.
type ConfirmRemediationAnswer struct {
	Valid bool   `json:"stands"`
	Why   string `json:"why,omitempty"`
}
