package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// HandStart records a start by hand after which the guest ran. Unlike the VM's owner, it also follows a run that
// ended before any report showed it. Memory that was saved before it is older than the VM's disks (P10).
type HandStart struct {
	Host haven.HostID `json:"host"`
	// At is the master's time just before the start.
	At time.Time `json:"at"`
	// Epoch is the VM's epoch when the claim ended, or 0 if it has been a recorded VM since the start.
	Epoch haven.Epoch `json:"epoch"`
}

// recordHandStart records the result of the claim that c ends. Below level 8, c has no result.
func (s *State) recordHandStart(c EndClaim) {
	vm := s.RecordOf(c.VM)
	claim, claimed := s.Claims[c.VM]
	if vm == nil || !claimed || !c.Ran {
		return
	}
	vm.HandStart = HandStart{Host: claim.Host, At: claim.At}
	if s.Recorded[c.VM] != nil {
		return
	}
	vm.HandStart.Epoch = vm.Epoch
	if !vm.IsStopped() {
		return
	}
	vm.Save = Save{}
	if c.Saved {
		vm.Save = Save{Epoch: vm.Epoch, At: claim.At} // The run was too short for any report.
	}
}

// UnrecordedHost returns the host of the VM's last run if that run ended before the host became the owner.
// Otherwise it returns "".
func (vm *VM) UnrecordedHost() haven.HostID {
	if vm.HandStart.Epoch != vm.Epoch || vm.HandStart.Host == vm.Owner {
		return ""
	}
	return vm.HandStart.Host
}

// LastBegan returns a time just before the VM last began to run, by a master's clock. It is zero if no start is
// recorded.
func (vm *VM) LastBegan() time.Time {
	if o := vm.Order; o != nil && o.Status == haven.OrderStarted && o.CommittedAt.After(vm.HandStart.At) {
		return o.CommittedAt
	}
	return vm.HandStart.At
}
