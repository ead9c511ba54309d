package peer

import "github.com/haven-ha/haven"

// PillRequest asks the master whether a poison pill for the calling host is still valid. A poison pill
// is a reset request that the master leaves on the heartbeat stores.
type PillRequest struct {
	Boot     haven.BootID     `json:"boot"`
	Incident haven.IncidentID `json:"incident"`
	Attempt  int              `json:"attempt"`
}

// PillAnswer says whether the pill is still valid. The master verifies its leadership before it
// answers.
type PillAnswer struct {
	Valid bool       `json:"stands"`
	Why   string     `json:"why,omitempty"`
	Term  haven.Term `json:"term"`
}

// LeavePillRequest asks an agent to write a poison pill for Host to the heartbeat stores, on behalf
// of a master that cannot reach any store itself.
type LeavePillRequest struct {
	Host     haven.HostID     `json:"host"`
	Boot     haven.BootID     `json:"boot"`
	Incident haven.IncidentID `json:"incident"`
	Attempt  int              `json:"attempt"`
	Term     haven.Term       `json:"term"`
	// Withdrawn retracts the pill. Otherwise the agent checks Permit at PathPermit just before it
	// writes the pill.
	Withdrawn bool   `json:"withdrawn,omitempty"`
	Permit    string `json:"permit,omitempty"`
}

// LeavePillAnswer lists the stores that now hold the pill. A store whose write failed may still
// have it, or get it later.
type LeavePillAnswer struct {
	Stores []string `json:"stores,omitempty"`
	Failed []string `json:"failed,omitempty"` // one message for each store without the pill
	// Open means that the content of at least one store is unknown.
	Open bool `json:"open,omitempty"`
}
