package fakehost

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"time"

	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// Storage holds the disks of VMs, as one host reaches them.
type Storage interface {
	vmneeds.Files
	vmrestart.Prober
	storagewatch.Host
	// Unmounted returns the mount point above a path on which nothing is mounted, or "".
	Unmounted(ctx context.Context, path string) string
}

// Share is NFS storage with every disk that the machine does not lack. It is also a detect.Disks.
type Share struct {
	Machine *world.Machine
	// Gate, if set, is called before each access. It may wait or fail.
	Gate func(context.Context) error
}

// ReadProbe reads from a disk.
func (s Share) ReadProbe(ctx context.Context, disk string) error {
	if s.Gate != nil {
		if err := s.Gate(ctx); err != nil {
			return err
		}
	}
	return s.Machine.ReadDisk(disk)
}

// Identify returns a disk's identity.
func (s Share) Identify(ctx context.Context, disk string) (string, error) {
	if err := s.ReadProbe(ctx, disk); err != nil {
		return "", err
	}
	return NFSIdentity(disk), nil
}

// NFSIdentity returns the identity of a file on NFS, in the format of package fileid.
func NFSIdentity(file string) string {
	return fmt.Sprintf("f1:nfs4:%x:::%[1]x", crc32.ChecksumIEEE([]byte(file)))
}

// Locate treats each directory as a mount.
func (Share) Locate(_ context.Context, disks []storagewatch.Disk) (places []storagewatch.Location, _ error) {
	for _, disk := range disks {
		places = append(places, storagewatch.Location{Path: disk.Path, Name: path.Dir(disk.Path), Mount: "1"})
	}
	return places, nil
}

// Unmounted finds nothing: a Share is always mounted.
func (Share) Unmounted(context.Context, string) string { return "" }

// Probe tests a disk's storage.
func (s Share) Probe(ctx context.Context, disk storagewatch.Disk) (storagewatch.Space, error) {
	return s.Machine.StorageSpace(), s.ReadProbe(ctx, disk.Path)
}

// Read reads from each disk.
func (s Share) Read(ctx context.Context, disks []string) (errs []error) {
	for _, disk := range disks {
		errs = append(errs, s.ReadProbe(ctx, disk))
	}
	return errs
}

// Written lists the disks of a definition.
func (Share) Written(xml []byte) (disks []diskwatch.Disk, _ error) {
	paths, err := world.DiskPaths(xml)
	for _, p := range paths {
		disks = append(disks, diskwatch.Disk{Path: p})
	}
	return disks, err
}

// Stat fails for each disk: a Share does not show disk activity.
func (Share) Stat(_ context.Context, disks []string) (found []diskwatch.StatResult) {
	now := time.Now()
	for _, disk := range disks {
		found = append(found, diskwatch.StatResult{Path: disk, Started: now, Ended: now, Err: errors.ErrUnsupported})
	}
	return found
}

// Rest does nothing: there are no reader processes.
func (Share) Rest() bool { return true }
