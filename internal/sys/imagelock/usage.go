package imagelock

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// readingByte is locked by every QEMU that has the image open.
const readingByte = 100

// Usage is what QEMU's locks say about an image.
type Usage struct {
	// Mount is equal for images on one mount. It is empty if the locks would say nothing about another host, as on a
	// block device.
	Mount string `json:"mount,omitempty"`
	// Written is set if a QEMU may write to the image, and Read if one has it open.
	Written bool `json:"written,omitempty"`
	Read    bool `json:"read,omitempty"`
}

// UsageOf tests the locks of an image, and takes none. It blocks while the storage hangs.
//
// Call it only for the images of a host that is confirmed off. A Linux NFS server keeps the locks of a client that
// it has not heard from, until another client tests one of them. That client then loses all its locks.
func UsageOf(path string) (Usage, error) {
	mounts, _ := fileid.ReadMounts() // Without them, the locks are tested.
	return usageOn(mounts, path)
}

// showsDeadHostsLocks reports whether a file system is fit for the test. BeeGFS and virtiofs keep locks on each host
// by default, so the tester would see only its own. GPFS is not known to end all locks of a dead host at one moment.
func showsDeadHostsLocks(fileSystem string) bool {
	return !slices.Contains([]string{"beegfs", "gpfs", "virtiofs"}, fileSystem)
}

func usageOn(mounts fileid.Mounts, path string) (Usage, error) {
	if !showsDeadHostsLocks(mounts.TypeAt(path)) {
		return Usage{}, nil
	}
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BASIC_STATS|unix.STATX_MNT_ID, &st); err != nil {
		return Usage{}, fmt.Errorf("stat %s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return Usage{}, nil
	}
	var u Usage
	err := blockio.AsOwnerIfDenied(path, func() (err error) {
		u, err = testUsage(path)
		return err
	})
	if err != nil {
		return Usage{}, fmt.Errorf("test the locks of %s: %w", path, err)
	}
	u.Mount = fmt.Sprintf("%d:%d/%d", st.Dev_major, st.Dev_minor, st.Mnt_id) // Kernels before 5.8 report the ID 0.
	return u, nil
}

func testUsage(path string) (u Usage, err error) {
	file, err := os.Open(path)
	if err != nil {
		return u, err
	}
	defer func() { _ = file.Close() }() // Nothing was written.
	held := func(offset int64) (bool, error) {
		lock := unix.Flock_t{Type: unix.F_WRLCK, Start: offset, Len: 1}
		err := unix.FcntlFlock(file.Fd(), unix.F_OFD_GETLK, &lock)
		return lock.Type != unix.F_UNLCK, err
	}
	// In this order, locks that end between the two tests do not look like those of a backing file.
	if u.Written, err = held(writingByte); err != nil {
		return u, err
	}
	u.Read, err = held(readingByte)
	return u, err
}
