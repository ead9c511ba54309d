package storagebeat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// FileAttr has the attributes of a file that are available without opening it.
type FileAttr = blockio.Attr

// Stat asks the storage for a file's attributes, given by an absolute path, past
// the kernel's attribute cache. It opens nothing and does not touch the store. A
// hung file hangs this child: use another one than that of the heartbeats.
func (c *Child) Stat(ctx context.Context, path string) (FileAttr, error) {
	if !filepath.IsAbs(path) {
		return FileAttr{}, fmt.Errorf("stat %q: path is not absolute", path)
	}
	resp, err := c.do(ctx, request{Op: opStat, Path: path})
	if err != nil {
		return FileAttr{}, err
	}
	if resp.Attr == nil {
		return FileAttr{}, errors.New("answer without attributes")
	}
	return *resp.Attr, nil
}

// Rest ends the process when it is not needed for a while; the next operation
// starts another one. It returns false when one is left: an operation runs, or the
// kernel does not let a process go that was killed in one. Then it is to be called again.
func (c *Child) Rest() bool {
	select {
	case c.turn <- struct{}{}:
	default:
		return false
	}
	defer func() { <-c.turn }()
	if c.proc == nil {
		return true
	}
	if c.proc.killed {
		return c.reap()
	}
	c.kill()
	ctx, cancel := context.WithTimeout(c.ctx, reapWait)
	defer cancel()
	for !c.reap() {
		if !sleep.For(ctx, time.Millisecond) {
			return false
		}
	}
	return true
}

func statFile(path string) (*FileAttr, error) {
	if !filepath.IsAbs(path) {
		return nil, fmt.Errorf("stat %q: path is not absolute", path)
	}
	a, err := blockio.Stat(path)
	if err != nil {
		return nil, err
	}
	return &a, nil
}
