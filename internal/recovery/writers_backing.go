package recovery

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// checkNoClones returns an error if starting a stopped VM would write to a backing file of another VM (P10).
// Restarts after a failure are not checked: the restarted VM was already writing to that file, so keeping it down
// would prevent no damage.
func (wt *writerTracker) checkNoClones(s *ledger.State, vm *ledger.VM) error {
	var reported diskid.Index[haven.HostID]
	for _, id := range wt.hostIDs {
		reported.Set(id, id, wt.lastInventory(id).BackingFiles, wt.now)
	}
	var recorded diskid.Index[haven.VMID]
	for _, id := range wt.vmIDs {
		other := s.VMs[id]
		files := diskid.WritersOf(id, BackingFiles(other))
		if wt.unreported(s, other) {
			files = append(files, readOnlyDisks(other)...)
		}
		recorded.Set(id, other.LastHost, files, wt.now)
	}
	for _, other := range recordedWhere(s, func(other *ledger.VM) bool { return len(other.Facts.Needs.Backing) > 0 }) {
		recorded.Set(other.ID, other.Owner, diskid.WritersOf(other.ID, other.Facts.Needs.Backing), wt.now)
	}
	for _, disk := range vm.Facts.Needs.Writes {
		w := &diskid.Writer{VM: vm.ID, Disk: disk, Host: vm.LastHost}
		users, inLedger := usersOf(&reported, w), usersOf(&recorded, w)
		clones := slices.DeleteFunc(users, func(o *diskid.Writer) bool { return wt.writes(s, o) == haven.No })
		clones = append(clones, inLedger...)
		if len(clones) > 0 {
			err := fmt.Errorf("its disk %s is a backing file of %s, and writing to it would damage that VM. "+
				"Give this VM a copy of the image, or first make the other one independent with 'virsh blockpull' while it runs", disk.Name, wt.describe(s, clones[0]))
			return otherVMError{err, clones[0].VM, clones[0].Host}
		}
	}
	return nil
}

// checkNotBelowOwnSnapshot returns an error if an unprotected VM would write to one of its own backing files, as from a
// definition that is older than a snapshot on another host (P10). Other changes of its disks pass: the ledger does not
// follow all its runs, so the claimant's definition may be the newer one.
func checkNotBelowOwnSnapshot(s *ledger.State, c ledger.Claim) error {
	vm := s.RecordOf(c.VM)
	if vm == nil || !vm.Unprotected || vm.Owner == c.Host {
		return nil
	}
	for _, disk := range c.Writes {
		isDisk := func(file haven.WritableDisk) bool { return diskid.SameDisk(file, disk, false) }
		if slices.ContainsFunc(vm.Facts.Needs.Backing, isDisk) {
			return fmt.Errorf("its definition here may be outdated: on %s, its disk %s is the backing file of a snapshot, which this start would damage. "+
				"Start it on %[1]s, or define it here from the output of 'haven vm show %[3]s --xml', which lacks console passwords", vm.Owner, disk.Name, vmArgument(vm.Name))
		}
	}
	return nil
}

// usersOf returns the other VMs in an index that have w's disk. If either host could not identify the
// file, the paths are compared.
func usersOf[S comparable](x *diskid.Index[S], w *diskid.Writer) []*diskid.Writer {
	byPath := diskid.Remote(w.Disk.Name)
	identified := func(o *diskid.Writer) bool { return w.Disk.ID != byPath && o.Disk.ID != byPath }
	return append(x.Conflicts(w), slices.DeleteFunc(x.AtPath(w), identified)...)
}

// unreported reports whether a VM runs or is about to, while no current report has its disks.
func (wt *writerTracker) unreported(s *ledger.State, vm *ledger.VM) bool {
	switch {
	case s.ClaimOn(vm.ID).Host != "": // It is being started by hand.
		return true
	case vm.Desired != ledger.DesiredRunning:
		return false
	case vm.Phase != ledger.PhaseOwned: // It waits for its start, or is starting.
		return true
	}
	return !wt.in.Hosts[vm.Owner].Connected || wt.reportLags(vm)
}

// reportLags reports whether the owner's report lacks a recorded disk of a VM. After a storage error,
// a host reports the VM's previous images until its next attempt to identify them.
func (wt *writerTracker) reportLags(vm *ledger.VM) bool {
	reported := wt.lastInventory(vm.Owner).Writers
	return slices.ContainsFunc(vm.Facts.Needs.Writes, func(disk haven.WritableDisk) bool {
		return !slices.ContainsFunc(reported, func(w haven.DiskWriter) bool { return w.VM == vm.ID && w.Disk.Name == disk.Name })
	})
}

// readOnlyDisks returns the images that a VM needs and does not write to. They include read-only
// disks, which may be shared on purpose. The images are therefore marked Shareable, so that they do not conflict
// with a writer that declares its disk shareable too.
func readOnlyDisks(vm *ledger.VM) (all []haven.DiskWriter) {
	for _, need := range vm.Facts.Needs.Host {
		written := slices.ContainsFunc(vm.Facts.Needs.Writes, func(w haven.WritableDisk) bool { return w.Name == need.Name })
		if need.Kind == haven.NeedDisk && !written {
			id, _, _ := strings.Cut(need.Value, "?") // A description of its storage pool may follow.
			all = append(all, haven.DiskWriter{VM: vm.ID, Disk: haven.WritableDisk{Name: need.Name, ID: cmp.Or(id, diskid.Remote(need.Name)), Shareable: true}})
		}
	}
	return all
}

// BackingFiles returns the images below a VM's disks, as the ledger has them. A record from below level 8 does not
// list them. They are then the images that the VM needs and that are not themselves its disks.
func BackingFiles(vm *ledger.VM) []haven.WritableDisk {
	if len(vm.Facts.Needs.Backing) > 0 {
		return slices.Clone(vm.Facts.Needs.Backing)
	}
	var files []haven.WritableDisk
	for _, image := range readOnlyDisks(vm) {
		attached := slices.ContainsFunc(vm.Facts.Needs.Disks, func(disk string) bool { return path.Clean(disk) == path.Clean(image.Disk.Name) })
		if !attached {
			files = append(files, haven.WritableDisk{Name: image.Disk.Name, ID: image.Disk.ID})
		}
	}
	return files
}

// withKnownBacking returns the backing files to record with a fetched definition. libvirt knows them only while
// the VM is active, and root may be unable to read them from the images. So those in the ledger stay while
// the VM still has one of the disks that it had.
func withKnownBacking(vm *ledger.VM, d Done) []haven.WritableDisk {
	fresh := d.Facts.Needs
	complete := d.Info.State.Present() && fresh.Listed
	keptDisk := slices.ContainsFunc(vm.Facts.Needs.Writes, func(old haven.WritableDisk) bool {
		return hasImage(fresh.Writes, old) || hasImage(fresh.Backing, old)
	})
	if complete || (fresh.Listed && !keptDisk) {
		return fresh.Backing
	}
	all := slices.Clone(fresh.Backing)
	for _, file := range BackingFiles(vm) {
		if !hasImage(fresh.Backing, file) && !hasImage(fresh.Writes, file) {
			all = append(all, file)
		}
	}
	return all
}

func hasImage(list []haven.WritableDisk, image haven.WritableDisk) bool {
	return slices.ContainsFunc(list, func(other haven.WritableDisk) bool { return other.Name == image.Name })
}
