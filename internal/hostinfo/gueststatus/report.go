package gueststatus

import "github.com/haven-ha/haven"

// Report is what a host tells the master about one running VM. It changes only when the facts do.
type Report struct {
	VM haven.VMID `json:"vm"`
	// Epoch is the VM's epoch in the host's copy of the ledger. It is 0 unless that copy has the VM on this host.
	// Baseline and Result are valid only for this epoch.
	Epoch  haven.Epoch `json:"epoch,omitempty"`
	Status Status      `json:"status,omitzero"`
	// Reached has the paths on which unicast IP from beyond the host has lately reached the guest on this host. It shows
	// that the host does not cut its guests off from them.
	Reached []Path `json:"reached,omitempty"`
	// Baseline is what the ledger should have. While the guest is being verified or does not work, it is the one that
	// the ledger has already. It is nil until the host has watched the guest for long enough to replace that.
	Baseline *Baseline `json:"baseline,omitempty"`
	// Result is the present result of the verification in this epoch, and ResultDetail a clause that explains it.
	Result       Result `json:"result,omitempty"`
	ResultDetail string `json:"result_detail,omitempty"`
}

// Result says whether a guest works after a restart or a migration as it did before. It is empty while that is open.
// ResultCutOff and ResultFails change once the guest works, and the others are final.
type Result string

// The results of a verification.
const (
	ResultWorks      Result = "works"
	ResultCannotTell Result = "cannot-tell"
	ResultCutOff     Result = "cut-off" // Status.Path says where; another host may help
	ResultFails      Result = "fails"   // it does not work for a reason that a migration would not change
)

// Move is the way in which a VM came to its host.
type Move string

// The ways to come to a host.
const (
	Restarted Move = "restart"
	Migrated  Move = "migration"
)
