package recovery

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// OnlyPriorityKeepsOff reports whether a VM has gone down, and an operator's start would override all that keeps it off.
func OnlyPriorityKeepsOff(s *ledger.State, vm *ledger.VM) bool {
	otherHold := vm.Hold.Reason != "" && vm.Hold.Reason != haven.HoldActionNone
	return s.Level >= ledger.RecordedLevel && s.WaitsForStartRequest(vm) && !otherHold
}

// CheckStranded returns why an unprotected VM must not be started or moved from the ledger's copy of its definition.
// Any other VM passes.
func CheckStranded(s *ledger.State, in Input, cfg Config, id haven.VMID) error {
	vm := s.RecordOf(id)
	if vm == nil || !vm.Unprotected || s.Hosts[vm.Owner] == nil {
		return nil
	}
	if err := checkInventories(s, in, id); err != nil {
		return err
	}
	for _, host := range s.HostIDs() {
		if in.Hosts[host].Known(s.Hosts[host], in.Now, 0).HasInUnregisteredBoot(id) {
			return fmt.Errorf("it is running or starting on %s, which has booted and does not reach the master (see 'haven explain %[1]s')", host)
		}
	}
	if vm.Desired == ledger.DesiredRunning {
		return checkCutOffByLease(s.Hosts[vm.Owner], cfg, vm)
	}
	if other := hostWithOtherDefinition(s, in, vm); other != "" && s.Recorded[id] != nil {
		return fmt.Errorf("%s has another definition of it than %s had, and Haven cannot tell which is the newest. "+
			"Start it on %[1]s with virsh, or undefine it there", other, vm.Owner)
	}
	return nil
}

// checkCutOffByLease returns an error if a VM may still be writing on a host that only a storage lease has stopped.
// Such a lease covers all NFS mounts, but is granted whatever else unprotected VMs write to (P1).
func checkCutOffByLease(h *ledger.Host, cfg Config, vm *ledger.VM) error {
	if !h.HasProof() || h.Proof.Kind != haven.ProofLease {
		return nil
	}
	for _, target := range cfg.WriteTargets(vm) {
		if !isOnNFS(vm, target.Path) {
			return fmt.Errorf("%s is only cut off from NFS, so the VM may still be writing to %s there. If you have made sure that %[1]s is off, "+
				"get the definition with 'haven vm show %[3]s --xml', and define and start it on another host with virsh", h.ID, target, vmArgument(vm.Name))
		}
	}
	return nil
}

// hostWithOtherDefinition returns a host whose definition of a VM differs from the record, and is no leftover, or "".
func hostWithOtherDefinition(s *ledger.State, in Input, vm *ledger.VM) haven.HostID {
	for _, host := range s.HostIDs() {
		info, _ := in.Hosts[host].CurrentInventory().Find(vm.ID)
		differs := info.Persistent && info.DefinitionSHA != vm.Definition.SHA
		if differs && host != vm.Owner && !slices.Contains(vm.LeftoverDefinitionHosts, host) {
			return host
		}
	}
	return ""
}

// LastBootsOfFormerHosts returns the boots, confirmed off, of the hosts from which a recorded VM was taken.
func LastBootsOfFormerHosts(s *ledger.State, vm *ledger.VM) (boots []haven.BootID) {
	for _, id := range vm.LeftoverDefinitionHosts {
		if h := s.Hosts[id]; h != nil && h.ConfirmedOff() {
			boots = append(boots, h.Boot)
		}
	}
	return boots
}

// assignLeftover adds to an instruction what a host must do if its definition of a recorded VM is a leftover: it must not
// autostart the VM, and sets the definition aside once the owner reports its own.
func (to *Instruction) assignLeftover(s *ledger.State, vm *ledger.VM, host haven.HostID, inv haven.Inventory, latest func(haven.HostID) haven.Inventory) {
	if !slices.Contains(vm.LeftoverDefinitionHosts, host) || inv.Has(vm.ID) == haven.Yes {
		return
	}
	to.Protected = append(to.Protected, haven.VMAssignment{VM: vm.ID, Stays: true})
	own, _ := latest(vm.Owner).Find(vm.ID)
	if own.Persistent && s.Disarm == nil && !s.OwnerLost(vm) && inv.Has(vm.ID) == haven.No {
		to.SetAside = append(to.SetAside, vm.ID)
	}
}
