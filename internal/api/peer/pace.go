package peer

import "github.com/haven-ha/haven/internal/config"

// Pace says which timing and stores an agent runs, if they come from the ledger.
type Pace struct {
	// ID is a digest of the configured values.
	ID string `json:"id"`
	// Transition is what the agent holds back after a change, until an Ack has this ID as Settled.
	Transition *config.Transition `json:"transition,omitempty"`
	// Lacks is what the host must still do before the change is complete.
	Lacks string `json:"lacks,omitempty"`
}
