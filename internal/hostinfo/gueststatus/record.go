package gueststatus

import "github.com/haven-ha/haven"

// Record is what the master tells a host about one of its VMs. The zero value is that of a VM which the ledger lacks.
type Record struct {
	// Exempt is set if its network_lost policy is ignore. It is not sampled then.
	Exempt bool `json:"exempt,omitempty"`
	// Epoch is 0 unless the ledger has the VM running on this host. The fields below are set only if it is not 0.
	Epoch    haven.Epoch `json:"epoch,omitempty"`
	Baseline Baseline    `json:"baseline,omitzero"`
	// Move is set if this epoch has a verification, and Outcome is what the ledger has of that.
	Move    Move    `json:"move,omitempty"`
	Outcome Outcome `json:"outcome,omitzero"`
	// NetworkDown is set while one of its networks is known to be down on this host.
	NetworkDown bool `json:"network_down,omitempty"`
}

// Outcome is the result of a verification with its explanation. The zero value is that of an open one.
type Outcome struct {
	Result Result `json:"result,omitempty"`
	Detail string `json:"detail,omitempty"`
	// Path is set if Result is ResultCutOff.
	Path Path `json:"path,omitzero"`
}
