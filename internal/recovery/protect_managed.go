package recovery

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// dropManaged removes VMs that belong to a cloud manager (OpenStack or CloudStack) from the ledger. Older versions
// of Haven protected them like any other VM. It runs before the other decisions about VMs, so that the ledger
// rejects any later command of this step about a removed VM.
func (pr *protector) dropManaged(s *ledger.State) {
	dropped := map[haven.VMID]bool{}
	drop := func(vm *ledger.VM, manager haven.Manager) {
		if vm != nil && manager != "" && !dropped[vm.ID] {
			dropped[vm.ID] = true
			pr.dropGuest(s, vm, manager)
		}
	}
	for _, host := range pr.hostIDs {
		for _, info := range pr.in.Hosts[host].LastInventory().VMs {
			if info.Manager != "" {
				drop(s.VMs[info.ID], info.Manager)
			}
		}
	}
	if pr.cfg.ManagerOf == nil {
		return
	}
	// A VM that waits for a start may be in no report, because its host is dead. Its manager is read from
	// the definition in the ledger instead. That is done only for VMs whose needs were never listed
	// (RequirementsEpoch is 0), as in the records of older versions.
	read := pr.managers
	pr.managers = map[string]haven.Manager{}
	for _, id := range pr.vmIDs {
		vm := s.VMs[id]
		if vm.Phase != ledger.PhaseFreed || vm.RequirementsEpoch != 0 {
			continue
		}
		manager, known := read[vm.Definition.SHA]
		if !known {
			manager = pr.cfg.ManagerOf(vm.Definition)
		}
		pr.managers[vm.Definition.SHA] = manager
		drop(vm, manager)
	}
}

// dropGuest ends the protection of a cloud manager's VM. It does nothing while the owner's boot has ended,
// or a migration or a start order is unfinished; a later step tries again. Such an order does not last,
// because hosts refuse to start a cloud manager's VM.
func (pr *protector) dropGuest(s *ledger.State, vm *ledger.VM, manager haven.Manager) {
	host := vm.Owner
	if vm.Phase == ledger.PhaseFreed {
		host = pr.in.Self // The ledger accepts the command from any host if the VM has no owner.
	}
	h := s.Hosts[host]
	switch {
	case h == nil || !s.IsLiveBoot(host, h.Boot): // The command must name a live boot.
		return
	case vm.Phase == ledger.PhaseOwned && h.Boot != vm.OwnerBoot: // The owner has rebooted.
		return
	case changingHost(vm):
		return
	}
	if s.OptedIn(vm.ID) {
		pr.propose(ledger.SetOverride{VM: vm.ID, Protect: ledger.ProtectDefault, By: string(pr.in.Self), At: pr.now})
	}
	if vm.MoveRequest != nil {
		pr.propose(ledger.AskMove{VM: vm.ID, Cancel: true, Request: ledger.MoveRequest{By: string(pr.in.Self), At: pr.now}})
	}
	pr.propose(ledger.UnprotectVM{VM: vm.ID, Epoch: vm.Epoch, Host: host, Boot: h.Boot})
	pr.notice(Notice{
		Kind: "vm-unprotected", Host: vm.Owner, VM: vm.ID, DedupKey: fmt.Sprint(vm.Epoch),
		Text: fmt.Sprintf("%s is no longer protected: it belongs to %s", vm.Name, manager.Title()),
	})
}
