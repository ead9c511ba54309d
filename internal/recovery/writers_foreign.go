package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// ForeignImages examines images that host has found, and whose qcow2 headers name a disk of the VM id as their
// backing file. It returns the names of those that are not real overlays, but disks of unrelated VMs.
//
// A guest can write a fake qcow2 header to its own raw disk, so the file does not show the difference. But a VM
// that uses a real overlay also uses its backing file. An image is therefore foreign if other VMs use it, and none
// of them also uses a disk of the VM id.
func ForeignImages(s *ledger.State, in Input, id haven.VMID, host haven.HostID, images []haven.WritableDisk) (names []string) {
	vm := s.VMs[id]
	if vm == nil {
		return nil
	}
	var reported diskid.Index[haven.HostID]
	for h, view := range in.Hosts { // The last report of a dead host counts too.
		reported.Set(h, h, slices.Concat(view.Inventory.Writers, view.Inventory.BackingFiles), in.Now)
	}
	var recorded diskid.Index[haven.VMID]
	for _, other := range s.VMs {
		disks := readOnlyDisks(other)
		for _, disk := range other.Facts.Needs.Writes {
			disks = append(disks, haven.DiskWriter{VM: other.ID, Disk: disk})
		}
		recorded.Set(other.ID, other.LastHost, disks, in.Now)
	}
	others := func(disk haven.WritableDisk, identifiedBy haven.HostID) []*diskid.Writer {
		w := &diskid.Writer{DiskWriter: haven.DiskWriter{VM: id, Disk: disk}, Host: identifiedBy}
		return append(usersOf(&reported, w), usersOf(&recorded, w)...)
	}
	based := map[haven.VMID]bool{}
	for _, disk := range vm.Facts.Needs.Writes {
		for _, o := range others(disk, vm.LastHost) {
			based[o.VM] = true
		}
	}
	for _, image := range images {
		if users := others(image, host); len(users) > 0 && !slices.ContainsFunc(users, func(o *diskid.Writer) bool { return based[o.VM] }) {
			names = append(names, image.Name)
		}
	}
	return names
}
