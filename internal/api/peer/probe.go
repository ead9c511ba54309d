package peer

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// Hello is an agent's description of itself.
type Hello struct {
	Identity
	Cluster    string       `json:"cluster"`
	Generation uint64       `json:"generation"` // 0: it knows no ledger
	Term       haven.Term   `json:"term"`
	Master     haven.HostID `json:"master,omitempty"`
	// At is the time by the agent's clock.
	At time.Time `json:"at,omitzero"`
	// Uptime is how long the agent has been running.
	Uptime client.Millis `json:"uptime_ms,omitempty"`
	Raft   *RaftRole     `json:"raft,omitempty"`
}

// RaftRole identifies an agent's Raft log and its role in it.
type RaftRole struct {
	// History differs between logs that a quorum recovery has separated.
	History string `json:"history"`
	// Leader means that the agent is the Raft leader; Ready that it also acts as the master.
	Leader bool `json:"leader,omitempty"`
	Ready  bool `json:"ready,omitempty"`
	// Voters is the newest list that the agent knows.
	Voters VoterList `json:"voters,omitzero"`
	// Progress is set by the leader of a recovered log.
	Progress LedgerProgress `json:"progress,omitzero"`
}

// LedgerProgress is what a ledger has recorded since its generation began.
type LedgerProgress struct {
	PlacedVMs       int `json:"placed_vms,omitempty"` // VMs that were started or have changed their host
	RegisteredHosts int `json:"registered_hosts,omitempty"`
}

// VoterList has the voters according to a Raft log, and the term and index of that log's last entry.
type VoterList struct {
	Hosts []haven.HostID `json:"hosts,omitempty"`
	Term  uint64         `json:"term"`
	Index uint64         `json:"index"`
}

// ProbeRequest asks an agent to probe another host that is suspected to have failed.
type ProbeRequest struct {
	Host  haven.HostID         `json:"host"`
	Kinds []haven.EvidenceKind `json:"kinds"`
	Limit client.Millis        `json:"limit_ms"` // of all probes together
	Term  haven.Term           `json:"term"`
}

// ProbeAnswer holds the results of the probes.
type ProbeAnswer struct {
	Results []ProbeResult `json:"results"`
	// Heartbeats are the suspected host's heartbeats, as the probing agent reads them.
	Heartbeats []HeartbeatView `json:"beats,omitempty"`
}

// ProbeResult is the answer to one kind of probe.
type ProbeResult struct {
	Kind   haven.EvidenceKind `json:"kind"`
	Value  haven.Tri          `json:"value"`
	Detail string             `json:"detail,omitempty"`
}
