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

// Stat returns the attributes of the file at an absolute path, bypassing the kernel's
// attribute cache. It opens nothing and does not touch the store. A hung file hangs
// this child: do not use the one that writes heartbeats.
func (c *Child) Stat(ctx context.Context, path string) (FileAttr, error) {
	if !filepath.IsAbs(path) {
		return FileAttr{}, fmt.Errorf("stat %q: path is not absolute", path)
	}
	resp, err := c.runOperation(ctx, request{Op: opStat, Path: path})
	if err != nil {
		return FileAttr{}, err
	}
	if resp.Attr == nil {
		return FileAttr{}, errors.New("answer without attributes")
	}
	return *resp.Attr, nil
}

// Rest stops an idle child process; the next operation starts a new one. It returns false
// if an operation is running or the killed process has not exited. The caller should then
// try again later.
func (c *Child) Rest() bool {
	select {
	case c.operationLock <- struct{}{}:
	default:
		return false
	}
	defer func() { <-c.operationLock }()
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
