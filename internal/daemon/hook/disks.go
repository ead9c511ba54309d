package hook

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// storageTimeout is how long the hook waits for storage. Together with Timeout, it is well within the script's limit.
const storageTimeout = 5 * time.Second

// DiskConflict says which image of another, protected VM a start would write to, or returns "". It is for when no
// master answers, so it cannot know whether that VM runs.
func (s GuardState) DiskConflict(id haven.VMID, writes []haven.WritableDisk) string {
	var written, backing diskid.Index[haven.VMID]
	for other, vm := range s.Disks {
		written.Set(other, vm.Host, diskid.WritersOf(other, vm.Writes), time.Time{})
		backing.Set(other, vm.Host, diskid.WritersOf(other, vm.Backing), time.Time{})
	}
	for _, disk := range writes {
		w := diskid.Writer{VM: id, Disk: disk, Host: s.Host}
		if other := firstUser(&written, w); other == unknownOwner {
			return fmt.Sprintf("its disk %s belongs to a protected VM", disk.Name)
		} else if other != "" {
			return fmt.Sprintf("its disk %s belongs to the protected VM %s", disk.Name, s.Disks[other].Name)
		}
		if other := firstUser(&backing, w); other != "" {
			return fmt.Sprintf("its disk %s is a backing file of the protected VM %s", disk.Name, s.Disks[other].Name)
		}
	}
	return ""
}

// firstUser returns a VM that has w's disk, or "". The index may be old, so paths count as well as identities.
func firstUser(x *diskid.Index[haven.VMID], w diskid.Writer) haven.VMID {
	users := append(x.Conflicts(&w), x.AtPath(&w)...)
	if path.IsAbs(w.Disk.Name) {
		w.Disk.ID = diskid.Remote(w.Disk.Name) // as recorded for restart.shared_paths
		users = append(users, x.Conflicts(&w)...)
	}
	if len(users) == 0 {
		return ""
	}
	return slices.MinFunc(users, func(a, b *diskid.Writer) int { return cmp.Compare(a.VM, b.VM) }).VM
}

func (realHost) Identify(ctx context.Context, disks []haven.WritableDisk) []haven.WritableDisk {
	identities := make([]<-chan string, len(disks))
	for i, disk := range disks {
		identities[i] = inBackground(func() string { return identityOf(disk) })
	}
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	for i := range disks {
		select {
		case disks[i].ID = <-identities[i]:
		case <-ctx.Done():
			if len(identities[i]) > 0 {
				disks[i].ID = <-identities[i]
			}
		}
	}
	return disks
}

// identityOf returns the identity of the file or device at a disk's path, or else the one that the disk has.
func identityOf(disk haven.WritableDisk) string {
	if !path.IsAbs(disk.Name) {
		return disk.ID
	}
	id, err := fileid.Of(disk.Name)
	if err != nil || len(fileid.Keys(id)) == 0 {
		return disk.ID
	}
	return id
}

// inBackground calls a function that blocks while storage hangs. The call then ends with the hook's process.
func inBackground[T any](call func() T) <-chan T {
	result := make(chan T, 1)
	go func() { result <- call() }()
	return result
}
