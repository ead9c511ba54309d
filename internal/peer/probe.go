package peer

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// Hello is an agent's answer to a caller that wants to know who it is.
type Hello struct {
	Identity
	Cluster    string       `json:"cluster"`
	Generation uint64       `json:"generation"` // 0: it knows no ledger
	Term       haven.Term   `json:"term"`
	Master     haven.HostID `json:"master,omitempty"`
	// At is the time by the agent's clock.
	At time.Time `json:"at,omitzero"`
}

// ProbeRequest asks a neighbour to look for a suspect.
type ProbeRequest struct {
	Host  haven.HostID         `json:"host"`
	Kinds []haven.EvidenceKind `json:"kinds"`
	Limit client.Millis        `json:"limit_ms"` // of all probes together
	Term  haven.Term           `json:"term"`
}

// ProbeAnswer is what the neighbour found.
type ProbeAnswer struct {
	Results []ProbeResult `json:"results"`
	// Beats are the suspect's beats as the neighbour reads them.
	Beats []BeatView `json:"beats,omitempty"`
}

// ProbeResult is the answer to one kind of probe.
type ProbeResult struct {
	Kind   haven.EvidenceKind `json:"kind"`
	Value  haven.Tri          `json:"value"`
	Detail string             `json:"detail,omitempty"`
}
