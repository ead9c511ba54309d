package imagelock

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Hide keeps libvirt on this host from deleting a file or a directory tree, until [Unhide] is called. Other hosts
// are not affected.
//
// It covers a directory with a mount that nobody can access. libvirt takes that for a missing directory, and says
// nothing. Without FUSE, or for a file, it uses a read-only mount. libvirt then reports that it cannot delete the
// file, in place of the error that it would have reported.
func Hide(path string) error {
	if mountInaccessible(path) == nil {
		return nil
	}
	if err := unix.Mount(path, path, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s onto itself: %w", path, err)
	}
	if err := unix.Mount("", path, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		return errors.Join(fmt.Errorf("make %s read-only: %w", path, err), Unhide(path))
	}
	return nil
}

// mountInaccessible mounts a FUSE file system without a server. Every access to it fails at once.
func mountInaccessible(dir string) error {
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer device.Close() //nolint:errcheck // nothing was written
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0", device.Fd(), unix.S_IFDIR)
	return unix.Mount("haven", dir, "fuse", unix.MS_RDONLY, options)
}

// Unhide undoes [Hide].
func Unhide(path string) error {
	if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", path, err)
	}
	return nil
}
