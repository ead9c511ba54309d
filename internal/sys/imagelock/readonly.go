package imagelock

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// MountReadOnly mounts a file or directory onto itself, so that no process on this host can change or delete it.
// Other hosts are not affected.
func MountReadOnly(path string) error {
	if err := unix.Mount(path, path, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s onto itself: %w", path, err)
	}
	if err := unix.Mount("", path, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		return errors.Join(fmt.Errorf("make %s read-only: %w", path, err), Unmount(path))
	}
	return nil
}

// Unmount undoes [MountReadOnly].
func Unmount(path string) error {
	if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", path, err)
	}
	return nil
}
