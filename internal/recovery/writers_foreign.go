package recovery

import (
	"cmp"
	"fmt"
	"maps"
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
// of them also uses a disk of the VM id. If the backing files of such a VM are not known, neither is the answer (P5),
// and the error says what to do.
func ForeignImages(s *ledger.State, in Input, id haven.VMID, host haven.HostID, images []haven.WritableDisk) (names []string, err error) {
	vm := s.VMs[id]
	if vm == nil {
		return nil, nil
	}
	var reported diskid.Index[haven.HostID]
	for h, view := range in.Hosts { // The last report of a dead host counts too.
		reported.Set(h, h, slices.Concat(view.LastInventory().Writers, view.LastInventory().BackingFiles), in.Now)
	}
	var recorded diskid.Index[haven.VMID]
	// A recorded VM that is shut off may never have run, and only a run is sure to show its backing files.
	others := slices.AppendSeq(recordedWhere(s, (*ledger.VM).Runs), maps.Values(s.VMs))
	for _, other := range others {
		disks := readOnlyDisks(other)
		for _, disk := range other.Facts.Needs.Writes {
			disks = append(disks, haven.DiskWriter{VM: other.ID, Disk: disk})
		}
		recorded.Set(other.ID, other.LastHost, disks, in.Now)
	}
	type users struct{ reported, recorded []*diskid.Writer }
	usersOfDisk := func(disk haven.WritableDisk, identifiedBy haven.HostID) users {
		w := &diskid.Writer{VM: id, Disk: disk, Host: identifiedBy}
		return users{usersOf(&reported, w), usersOf(&recorded, w)}
	}
	based := map[haven.VMID]bool{}
	for _, disk := range vm.Facts.Needs.Writes {
		u := usersOfDisk(disk, vm.LastHost)
		for _, o := range slices.Concat(u.reported, u.recorded) {
			based[o.VM] = true
		}
	}
	for _, image := range images {
		u := usersOfDisk(image, host)
		all := slices.Concat(u.reported, u.recorded)
		if len(all) == 0 || slices.ContainsFunc(all, func(o *diskid.Writer) bool { return based[o.VM] }) {
			continue
		}
		if o := withUnknownBacking(s, in, u.reported, u.recorded); o != nil {
			return nil, errUnknownBacking(s, in, vm, image.Name, o)
		}
		names = append(names, image.Name)
	}
	return names, nil
}

// withUnknownBacking returns a user of an image whose backing files are neither reported nor recorded, or nil.
func withUnknownBacking(s *ledger.State, in Input, reported, recorded []*diskid.Writer) *diskid.Writer {
	known := map[haven.VMID]bool{}
	for _, o := range reported {
		known[o.VM] = known[o.VM] || !slices.Contains(in.Hosts[o.Host].LastInventory().BackingUnknown, o.VM)
	}
	for _, o := range recorded { // The list of a VM's needs has all its images.
		known[o.VM] = known[o.VM] || len(s.RecordOf(o.VM).Facts.Needs.Host) > 0
	}
	for _, o := range slices.Concat(reported, recorded) {
		if !known[o.VM] {
			return o
		}
	}
	return nil
}

// errUnknownBacking explains that an image of another VM may be an overlay of a disk of vm.
func errUnknownBacking(s *ledger.State, in Input, vm *ledger.VM, image string, user *diskid.Writer) error {
	info, _ := in.Hosts[user.Host].LastInventory().Find(user.VM)
	if other := s.RecordOf(user.VM); other != nil {
		info.Name = other.Name
	}
	name := cmp.Or(info.Name, string(user.VM))
	advice := "Check libvirt and the storage on " + string(user.Host)
	if vm.Phase != ledger.PhaseOwned {
		advice += fmt.Sprintf(", or if %s is no clone of it, run 'haven vm retry %s --accept-old-disks'", name, vmArgument(vm.Name))
	}
	return fmt.Errorf("%s has not reported the backing files of %s, whose disk %s may be an overlay of this VM's disk. %s", user.Host, name, image, advice)
}
