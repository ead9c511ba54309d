package peer

import "github.com/haven-ha/haven/internal/config"

// Pace identifies the timing settings and heartbeat stores that an agent uses, if its settings come
// from the ledger. Hosts adopt a change one by one, and the master uses Pace to see when all have it.
type Pace struct {
	// ID is a digest of the configured values.
	ID string `json:"id"`
	// Transition holds the conservative values that the agent uses after a change, until Ack.SettledPaceID equals ID.
	Transition *config.Transition `json:"transition,omitempty"`
	// PendingStep describes the step that the host has yet to complete for the change.
	PendingStep string `json:"lacks,omitempty"`
}
