package blockio

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// ProbeStorage tests the storage of a VM's disk past this host's caches, and with write also whether it
// accepts changes. It takes no lock, creates no file and never opens the disk for writing. For a file, it also
// returns the space of the file system.
//
// The error matches fs.ErrNotExist if there is no such disk, and syscall.EROFS if the storage is
// read-only. A denied permission is no error: under root_squash QEMU has rights that root lacks.
// ProbeStorage blocks while the storage hangs, so the agent calls it in a child process.
func ProbeStorage(disk string, write bool) (Space, error) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, disk, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st)
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		return Space{}, fmt.Errorf("stat %s: %w", disk, err)
	}
	dir := filepath.Dir(disk)
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		dir = disk
	case unix.S_IFCHR:
		return Space{}, nil
	case unix.S_IFBLK:
		if write && readOnly(disk) {
			return Space{}, fmt.Errorf("%s: %w", disk, unix.EROFS)
		}
		return Space{}, readFirstBlock(disk)
	}
	var volume unix.Statfs_t
	err = unix.Statfs(dir, &volume) // Network file systems ask their server.
	for errors.Is(err, fs.ErrPermission) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		err = unix.Statfs(dir, &volume)
	}
	if err != nil {
		return Space{}, fmt.Errorf("statfs %s: %w", dir, err)
	}
	kind, _ := fileSystemOf(&volume)
	// On these, opening the disk would recall the delegation, lease or capabilities of the VM's host.
	recalls := slices.Contains([]string{"nfs", "cifs", "smb2", "ceph"}, kind)
	if !recalls && st.Mode&unix.S_IFMT == unix.S_IFREG {
		err = readFirstBlock(disk)
	}
	if err == nil && write {
		err = touch(dir)
	}
	return spaceOf(&volume), err
}

func readFirstBlock(disk string) error {
	f, err := Open(disk, Read)
	if err == nil {
		_, err = f.ReadAt(Buffer(Align), 0)
		_ = f.Close() // Nothing was written.
	}
	// EBADE is a SCSI reservation, which a guest may hold.
	return ignoreErrors(err, fs.ErrPermission, unix.EBADE)
}

// touch sets a directory's access time, the smallest change that a file server must accept or
// refuse. A Linux NFS server reports a read-only export before it checks permissions.
func touch(dir string) error {
	err := unix.UtimesNanoAt(unix.AT_FDCWD, dir, []unix.Timespec{{Nsec: unix.UTIME_NOW}, {Nsec: unix.UTIME_OMIT}}, 0)
	// A VM starts on full storage, and can overwrite what it has.
	if ignoreErrors(err, fs.ErrPermission, errors.ErrUnsupported, unix.EINVAL, unix.ENOSPC, unix.EDQUOT) != nil {
		return fmt.Errorf("touch %s: %w", dir, err)
	}
	return nil
}

// ignoreErrors returns err, or nil if it matches one of the harmless errors.
func ignoreErrors(err error, harmless ...error) error {
	if slices.ContainsFunc(harmless, func(e error) bool { return errors.Is(err, e) }) {
		return nil
	}
	return err
}
