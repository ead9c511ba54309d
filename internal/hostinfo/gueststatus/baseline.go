package gueststatus

import (
	"slices"
	"time"
)

// Baseline is the traffic that a guest usually has. The ledger keeps it, so that it outlasts the guest's host and the
// master. A Baseline is never modified.
type Baseline struct {
	// MACs are the addresses of its interfaces, sorted. They tell which peers of other guests are VMs of this cluster.
	MACs []string `json:"macs,omitempty"`
	// Sends is set if it has sent a frame.
	Sends bool `json:"sends,omitempty"`
	// Flows are sorted by interface and family. A guest that nobody talks to has none.
	Flows []Flow `json:"flows,omitempty"`
	// Silent has the flows that have just stopped, while it is open whether their clients have left or are cut off.
	// Another host does not expect them, but raises an alarm if the guest keeps trying in vain.
	Silent []Flow `json:"silent,omitempty"`
	// OneWay has the paths on which it sends without answers even when all is well, as with syslog over UDP.
	OneWay []Path `json:"one_way,omitempty"`
}

// Flow is unicast IP that steadily reaches one interface from beyond the host.
type Flow struct {
	Path Path   `json:"path"`
	MAC  string `json:"mac"`
	// Gap is the longest usual pause between two frames, rounded up.
	Gap time.Duration `json:"gap"`
	// Peers are the MAC addresses of its main senders, sorted.
	Peers []string `json:"peers,omitempty"`
}

// InUse reports whether the guest has steady traffic from beyond its host.
func (b Baseline) InUse() bool { return len(b.Flows) > 0 }

// IsZero reports whether nothing is known about the guest's traffic.
func (b Baseline) IsZero() bool { return b.Equal(Baseline{}) }

// Equal reports whether two baselines have the same content.
func (b Baseline) Equal(o Baseline) bool {
	sameFlows := slices.EqualFunc(b.Flows, o.Flows, Flow.equal) && slices.EqualFunc(b.Silent, o.Silent, Flow.equal)
	return sameFlows && b.Sends == o.Sends && slices.Equal(b.MACs, o.MACs) && slices.Equal(b.OneWay, o.OneWay)
}

func (f Flow) equal(o Flow) bool {
	return f.Path == o.Path && f.MAC == o.MAC && f.Gap == o.Gap && slices.Equal(f.Peers, o.Peers)
}
