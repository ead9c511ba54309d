package diskwatch

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/storagebeat"
)

// queue serialises the callers of one lane, which is one of the Reader's child processes. Time spent in the
// queue does not count against the timeout of an operation.
type queue struct {
	turn chan struct{} // holds a token during an operation, and guards the fields below

	hung   error // of the last operation that did not end in time
	hungAt time.Time
}

// Identify returns the identity of a file, directory or block device; see package fileid.
// Errors match fs.ErrNotExist and fs.ErrPermission where these are the cause.
func (r *Reader) Identify(ctx context.Context, path string) (id string, err error) {
	err = r.runQueued(ctx, path, func(ctx context.Context, child *storagebeat.Child) error {
		id, err = child.Identify(ctx, path)
		return err
	})
	return id, err
}

// ReadImageChain examines a disk image; see package imagechain. Its errors are like those of Identify.
func (r *Reader) ReadImageChain(ctx context.Context, path, format string) (chain storagebeat.ImageChain, err error) {
	err = r.runQueued(ctx, path, func(ctx context.Context, child *storagebeat.Child) error {
		chain, err = child.ReadImageChain(ctx, path, format)
		return err
	})
	return chain, err
}

// ReadImageUsage tests the locks of a disk image; see imagelock.UsageOf. Its errors are like those of Identify.
func (r *Reader) ReadImageUsage(ctx context.Context, path string) (usage storagebeat.ImageUsage, err error) {
	err = r.runQueued(ctx, path, func(ctx context.Context, child *storagebeat.Child) error {
		usage, err = child.ReadImageUsage(ctx, path)
		return err
	})
	return usage, err
}

// runQueued runs an operation in the child process (lane) that serves the directory of path.
//
// Concurrent callers wait for their turn until ctx ends. When an operation times out, the callers queued
// behind it fail with the same error, because each would otherwise hang just as long. A caller whose context
// has an extended timeout (see package patience) still makes its own attempt.
func (r *Reader) runQueued(ctx context.Context, path string, op func(context.Context, *storagebeat.Child) error) error {
	lane := r.lane(filepath.Dir(path))
	q, arrived := &r.queues[lane], time.Now()
	select {
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("examine %s: %w", path, err)
	}
	if q.hungAt.After(arrived) && !patience.Extended(ctx) {
		return q.hung
	}
	limited, cancel := patience.WithTimeout(ctx, r.timeout())
	defer cancel()
	err := op(limited, r.children[lane])
	if errors.Is(err, storagebeat.ErrTimeout) && ctx.Err() == nil {
		q.hung, q.hungAt = err, time.Now()
	}
	return err
}
