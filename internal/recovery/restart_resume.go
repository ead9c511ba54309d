package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// A host whose libvirt-guests suspends its guests saves their memory when it reboots. A boot would lose what they had
// not written yet, so such a VM goes back to that host and is resumed.

// resumePatience is how long a VM waits for the host that has its memory. It then boots wherever it can (P12).
const resumePatience = 2 * time.Minute

// MayResume reports whether an order may resume a VM from the memory that a host saved at the end of its last run.
// It may not if an operator has chosen other disks or another firmware state since.
func MayResume(vm *ledger.VM, host haven.HostID) bool {
	changed := vm.RestoresFirmware() || vm.ChangedDisksAccepted || vm.Revision.From != ""
	return vm.MemoryCurrentOn(host) && !changed
}

// hasSavedMemory reports whether a freed VM's last host is back, and could resume it.
func (rs *restarter) hasSavedMemory(s *ledger.State, vm *ledger.VM) bool {
	view := rs.in.Hosts[vm.LastHost]
	if !view.Connected || !MayResume(vm, vm.LastHost) {
		return false
	}
	inv := view.CurrentInventory()
	if answer := rs.inventories.lastAnswer(vm.LastHost); !inv.Complete && answer.Boot == view.Boot {
		inv = answer
	}
	if info, _ := inv.Find(vm.ID); !info.ManagedSave || info.Reason != "saved" {
		return false
	}
	allowed := PlanVMFor(s, vm, rs.cfg).Allowed
	return len(allowed) == 0 || slices.Contains(allowed, vm.LastHost)
}

// waitsToResume reports whether a VM waits until the host that has its memory takes VMs. An operator who left the VM
// on a host in maintenance gets it back there when the maintenance ends.
func (rs *restarter) waitsToResume(s *ledger.State, vm *ledger.VM) bool {
	if !rs.hasSavedMemory(s, vm) || rs.lastHostAccepts(s, vm) {
		return false
	}
	h := s.Hosts[vm.LastHost]
	if h.Maintenance == nil {
		return rs.now.Sub(vm.QueuedAt).Abs() < resumePatience
	}
	if h.Maintenance.VMs == ledger.MaintenanceMigrate {
		return false
	}
	hold := maintenanceHold(h)
	hold.Detail += fmt.Sprintf("; its memory is saved there, and it resumes afterwards. To boot it elsewhere now, run on %s: virsh managedsave-remove %s",
		h.ID, vmArgument(vm.Name))
	rs.holdVM(vm, hold)
	return true
}

// keepWithSavedMemory has the planner put a VM on the host that can resume it.
func (rs *restarter) keepWithSavedMemory(s *ledger.State, vm *ledger.VM, want *vmrestart.PlanVM) {
	if !rs.hasSavedMemory(s, vm) || !rs.lastHostAccepts(s, vm) {
		return
	}
	want.Preferred = []haven.HostID{vm.LastHost}
	if rs.now.Sub(vm.QueuedAt).Abs() < resumePatience {
		want.Allowed, want.AllowedWhy = want.Preferred, "its memory is saved on "+string(vm.LastHost)
	}
}
