package vms

import (
	"context"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
)

// GiveBack restores the autostart of the VMs that the cluster forgot together with this host. It
// must be called only if the master's last instructions were those for a drained host: the VMs that
// they give to this host are then the forgotten ones. All others keep their record, so that the
// boot gate keeps them from starting here (P1).
func (df *Definitions) GiveBack(ctx context.Context) {
	protected := df.protectedVMs()
	if df.d.Hypervisor == nil || protected == nil {
		return
	}
	inv, t := df.d.Inventory.Refresh(ctx), df.takeovers
	err := t.locked(ctx, func() error {
		var done []haven.VMID
		for id, was := range t.all {
			_, listed := inv.Find(id)
			stays := was.Ours(t.boot) && slices.ContainsFunc(*protected, func(vm haven.VMStanding) bool { return vm.VM == id && vm.Here })
			if listed && stays && was.Autostart {
				if err := df.d.Hypervisor.SetAutostart(ctx, id, true); err != nil {
					df.d.Log.Error("autostart could not be restored; run 'havend --give-back'", "vm", was.Name, "error", err)
					continue
				}
			}
			if stays || !listed && inv.Complete {
				done = append(done, id)
			}
		}
		df.protected.Store(new([]haven.VMStanding))
		return t.save(func(all map[haven.VMID]Taken) {
			maps.DeleteFunc(all, func(id haven.VMID, _ Taken) bool { return slices.Contains(done, id) })
		})
	})
	if err != nil {
		df.d.Log.Error("the record of autostart flags could not be updated; run 'havend --give-back'", "error", err)
	}
}
