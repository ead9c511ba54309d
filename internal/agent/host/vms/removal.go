package vms

import (
	"context"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
)

// RestoreAutostartsAfterRemoval restores libvirt's autostart flags after this host was removed from the cluster, for the VMs that left
// the cluster with it. Call it only if the master's last answer marked this host as drained: the VMs which that
// answer assigned to this host are then exactly those that left.
//
// Other VMs that are still defined here keep their AutostartRecord. The boot gate, which runs before libvirt at
// boot, uses the record to prevent them from starting here (P1).
func (df *Definitions) RestoreAutostartsAfterRemoval(ctx context.Context) {
	protected := df.protectedVMs()
	if df.d.Hypervisor == nil || protected == nil {
		return
	}
	inv, t := df.d.Inventory.Refresh(ctx), df.takeovers
	err := t.locked(ctx, func() error {
		var done []haven.VMID
		for id, was := range t.all {
			_, listed := inv.Find(id)
			stays := was.OwnedInBoot(t.boot) && slices.ContainsFunc(*protected, func(vm haven.VMAssignment) bool { return vm.VM == id && vm.Here })
			if listed && stays && was.Autostart {
				if err := df.d.Hypervisor.SetAutostart(ctx, id, true); err != nil {
					df.d.Log.Error("autostart could not be restored; run 'havend --give-back'", "vm", was.Name, "error", err)
					continue
				}
			}
			libvirtHasAutostart := was.Recorded && !was.Deferred
			undefined := !listed && inv.Complete
			if stays || libvirtHasAutostart || undefined {
				done = append(done, id)
			}
		}
		df.protected.Store(new([]haven.VMAssignment))
		df.recorded.Store(nil)
		return t.save(func(all map[haven.VMID]AutostartRecord) {
			maps.DeleteFunc(all, func(id haven.VMID, _ AutostartRecord) bool { return slices.Contains(done, id) })
		})
	})
	if err != nil {
		df.d.Log.Error("the record of autostart flags could not be updated; run 'havend --give-back'", "error", err)
	}
}
