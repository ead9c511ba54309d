package gueststatus

import "github.com/haven-ha/haven"

// Report is what a host tells the master about one running VM. It changes only when the facts do.
type Report struct {
	VM haven.VMID `json:"vm"`
	// Epoch is that of the host's latest Record of the VM. Baseline and Result are valid only for this epoch.
	Epoch  haven.Epoch `json:"epoch,omitempty"`
	Status Status      `json:"status,omitzero"`
	// Reached has the paths on which unicast IP from beyond the host has lately reached the guest on this host. It shows
	// that the host does not cut its guests off from them.
	Reached []Path `json:"reached,omitempty"`
	// Booted is set once a restarted guest has had BootTime, so that other guests can expect its traffic. After a
	// restart of the agent, it is set as soon as the guest sends.
	Booted bool `json:"booted,omitempty"`
	// Baseline is what the ledger should have. It loses no flow while the guest does not work, and is the one that the
	// ledger has already until its verification has a final result. It is nil until the host has watched the guest for
	// long enough to replace that.
	Baseline *Baseline `json:"baseline,omitempty"`
	// Result is the present result of the verification in this epoch, and ResultDetail a clause that explains it.
	Result       Result `json:"result,omitempty"`
	ResultDetail string `json:"result_detail,omitempty"`
	// ResultPath is set if Result is ResultCutOff. Status may be about something else meanwhile, such as a pause.
	ResultPath Path `json:"result_path,omitzero"`
}

// Result says whether a guest works after a restart or a migration as it did before. It is empty while that is open.
// ResultCutOff and ResultFails give way to another result when their cause ends, and the others are final.
type Result string

// The results of a verification.
const (
	ResultWorks      Result = "works"
	ResultCannotTell Result = "cannot-tell"
	ResultCutOff     Result = "cut-off" // Report.ResultPath says where; another host may help
	ResultFails      Result = "fails"   // it does not work for a reason that a migration would not change
)

func (r Result) isFinal() bool { return r == ResultWorks || r == ResultCannotTell }

// Move is the way in which a VM came to its host.
type Move string

// The ways to come to a host.
const (
	Restarted Move = "restart"
	Migrated  Move = "migration"
)
