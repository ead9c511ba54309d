package storagebeat

import "context"

// ReachStorage tests the storage that holds the disk at an absolute path, and with write also
// whether it accepts changes. It neither changes nor locks the disk. Errors match fs.ErrNotExist,
// syscall.EROFS and syscall.ESTALE where these are the cause. Hung storage hangs this child: do not use
// the one that writes heartbeats.
func (c *Child) ReachStorage(ctx context.Context, disk string, write bool) error {
	_, err := c.runOperation(ctx, request{Op: opReach, Path: disk, Write: write})
	return err
}
