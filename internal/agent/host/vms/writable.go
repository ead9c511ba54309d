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
	disks, err := od.WritableDisksOf(ctx, xml)
	if err != nil {
		od.d.Throttle.Warn(ctx, od.d.Log, "writable/"+string(id), "cannot identify a VM's disks, so a second writer may go unnoticed; check its storage",
			"vm", od.d.Inventory.Name(id), "error", err)
	}
	return disks, err
}

// WritableDisksOf identifies the disks to which a VM with this definition would write.
func (od *Orders) WritableDisksOf(ctx context.Context, xml []byte) ([]haven.WritableDisk, error) {
	defer od.d.DiskProbe.Reads.MarkUsed()
	return od.d.WritableDisks(ctx, xml)
}

// BackingFilesFunc identifies the images below the disks of an active VM on this host.
type BackingFilesFunc func(ctx context.Context, id haven.VMID) ([]haven.WritableDisk, error)

// BackingFiles identifies the images below the disks of an active VM on this host, and logs a failure.
func (od *Orders) BackingFiles(ctx context.Context, id haven.VMID) ([]haven.WritableDisk, error) {
	defer od.d.DiskProbe.Reads.MarkUsed()
	files, err := od.d.BackingFiles(ctx, id)
	if err != nil {
		od.d.Throttle.Warn(ctx, od.d.Log, "backing/"+string(id), "cannot identify a VM's backing files, so its template is recognised at most by its path; check libvirt and its storage",
			"vm", od.d.Inventory.Name(id), "error", err)
	}
	return files, err
}
