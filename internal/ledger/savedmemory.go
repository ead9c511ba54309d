package ledger

import "github.com/haven-ha/haven"

// MemoryCurrentOn reports whether memory that a host saved at the end of a VM's last run there still fits the VM's
// disks (P10). That is so only on its last host, and only until another host may have started the VM.
func (vm *VM) MemoryCurrentOn(host haven.HostID) bool {
	return vm.LastHostOnlyEpoch == vm.Epoch && vm.LastHost == host
}

// noteEndOfRun must be called before a VM is freed from its owner.
func (s *State) noteEndOfRun(vm *VM) {
	if s.Level < savedMemoryLevel || vm.Phase != PhaseOwned {
		return
	}
	mayHaveMovedSinceBackup := s.Generation > 1 && vm.Epoch == FirstEpoch(s.Generation)
	if vm.LastHost == vm.Owner && !vm.InAnyMigration() && !mayHaveMovedSinceBackup {
		vm.LastHostOnlyEpoch = vm.Epoch
	}
}

// noteStartOn must be called before a host is allowed to start a VM in the given epoch.
func (vm *VM) noteStartOn(host haven.HostID, epoch haven.Epoch) {
	current := vm.MemoryCurrentOn(host)
	vm.LastHostOnlyEpoch = 0
	if current {
		vm.LastHostOnlyEpoch = epoch
	}
}
