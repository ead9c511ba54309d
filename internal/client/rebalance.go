package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// The routes of rebalancing.
const (
	PathRebalance       = "/v1/rebalance"
	PathRebalanceCancel = "/v1/rebalance/cancel"
)

// Rebalance holds the migrations that Haven proposes, and the latest run.
type Rebalance struct {
	// Mode is the setting migration.rebalance: off, suggest or auto.
	Mode     string `json:"mode"`
	Sentence string `json:"sentence"`
	// Plan identifies Moves. Both are empty during a run, and while Blocked is set.
	Plan  string          `json:"plan,omitempty"`
	Moves []RebalanceMove `json:"moves,omitempty"`
	// Remaining are the problems that Moves do not solve.
	Remaining []string `json:"remaining,omitempty"`
	// Load names the busiest host, and those that are not measured.
	Load string `json:"load,omitempty"`
	// Blocked is why no migration can be proposed or begun now.
	Blocked string        `json:"blocked,omitempty"`
	Run     *RebalanceRun `json:"run,omitempty"`
}

// RebalanceMove is one live migration.
type RebalanceMove struct {
	VM        haven.VMID   `json:"vm"`
	Name      string       `json:"name"`
	MemoryMiB uint64       `json:"memory_mib"`
	From      haven.HostID `json:"from"`
	To        haven.HostID `json:"to"`
	// Goal is failover, rule, load or spread. Why says the same for people.
	Goal string `json:"goal"`
	Why  string `json:"why"`
}

// The states of a RebalanceRun.
const (
	RebalanceRunning = "running"
	RebalanceDone    = "done"
	RebalanceStopped = "stopped"
)

// RebalanceRun is a list of migrations that the master makes one at a time.
type RebalanceRun struct {
	State string `json:"state"`
	// By is the operator who started it. It is empty for an automatic run.
	By      string          `json:"by,omitempty"`
	BegunAt time.Time       `json:"begun_at"`
	EndedAt time.Time       `json:"ended_at,omitzero"`
	Moves   []RebalanceMove `json:"moves"`
	// Done is how many of Moves are complete.
	Done int `json:"done"`
	// Detail is why it stopped.
	Detail string `json:"detail,omitempty"`
}

// RebalanceAct starts a run.
type RebalanceAct struct {
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Plan, if set, makes the request fail unless the proposal is still that one.
	Plan string `json:"plan,omitempty"`
}
