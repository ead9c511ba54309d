package storagebeat

import (
	"context"

	"github.com/haven-ha/haven/internal/sys/blockio"
)

// Space is the size of a file system and its free part.
type Space = blockio.Space

// ReachStorage tests the storage that holds the disk at an absolute path, and with write also
// whether it accepts changes. It neither changes nor locks the disk. Errors match fs.ErrNotExist,
// syscall.EROFS and syscall.ESTALE where these are the cause. Hung storage hangs this child: do not use
// the one that writes heartbeats. For a file, it also returns the space of the file system.
func (c *Child) ReachStorage(ctx context.Context, disk string, write bool) (Space, error) {
	resp, err := c.runOperation(ctx, request{Op: opReach, Path: disk, Write: write})
	return resp.Space, err
}
