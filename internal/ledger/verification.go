package ledger

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// Verification records whether a guest works after its latest restart or migration as it did before.
type Verification struct {
	// Epoch is the VM's epoch that the move began. The record is about the present only while the VM has that epoch.
	Epoch haven.Epoch      `json:"epoch"`
	Move  gueststatus.Move `json:"move"`
	// From is the host on which the VM ran before.
	From    haven.HostID `json:"from,omitempty"`
	BegunAt time.Time    `json:"begun_at"`
	// Result is empty until the VM's host has one. Detail is a clause that explains it.
	Result gueststatus.Result `json:"result,omitempty"`
	Detail string             `json:"detail,omitempty"`
	// Path is set if Result is ResultCutOff.
	Path gueststatus.Path `json:"path,omitzero"`
}

// CurrentVerification returns the verification of the VM's present run, or nil.
func (vm *VM) CurrentVerification() *Verification {
	if v := vm.Verification; v != nil && v.Epoch == vm.Epoch {
		return v
	}
	return nil
}
