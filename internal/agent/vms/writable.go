package vms

import (
	"context"

	"github.com/haven-ha/haven"
)

// WritableDisksFunc identifies the disks to which a VM on this host writes, given its definition.
type WritableDisksFunc func(ctx context.Context, xml []byte) ([]haven.WritableDisk, error)

// WritableDisks identifies the disks to which a VM on this host writes, and logs a failure.
func (od *Orders) WritableDisks(ctx context.Context, id haven.VMID) ([]haven.WritableDisk, error) {
	xml, err := od.d.Hypervisor.Definition(ctx, id)
	if err != nil {
		return nil, err // The VM is gone, or the inventory reports that libvirt does not answer.
	}
	defer od.d.DiskProbe.Reads.Used()
	disks, err := od.d.WritableDisks(ctx, xml)
	if err != nil {
		od.d.Throttle.Warn(ctx, od.d.Log, "writable/"+string(id), "cannot identify a VM's disks, so a second writer may go unnoticed; check its storage",
			"vm", od.d.Inventory.Name(id), "error", err)
	}
	return disks, err
}
