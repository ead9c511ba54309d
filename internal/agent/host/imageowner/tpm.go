package imageowner

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// maxDeletableTPMs bounds the names in a host's report.
const maxDeletableTPMs = 32

// DeletableTPMs returns the names of this host's running, protected VMs whose TPM state is on shared storage, and is
// deleted if another host undefines the VM. No hook runs for that. A nil Watcher has none.
func (w *Watcher) DeletableTPMs(protected func(haven.VMID) bool) (names []string) {
	if w == nil {
		return nil
	}
	vms := w.deletableTPMs.Load()
	if vms == nil {
		return nil
	}
	for _, vm := range *vms {
		if protected(vm.VM) {
			names = append(names, vm.Name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), maxDeletableTPMs)]
}

func (w *Watcher) findDeletableTPMs(vms []libvirt.ActiveVM) {
	found := slices.DeleteFunc(slices.Clone(vms), func(vm libvirt.ActiveVM) bool { return vm.TPM == "" })
	if len(found) > 0 {
		mounts, _ := w.d.Machine.Mounts() // Without them, nothing is known to be shared.
		found = slices.DeleteFunc(found, func(vm libvirt.ActiveVM) bool {
			_, shared := mounts.SharedPlace(vm.TPM)
			return !shared
		})
	}
	w.deletableTPMs.Store(&found)
}
