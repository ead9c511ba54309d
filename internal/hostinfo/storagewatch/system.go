package storagewatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	// probeTimeout is when a blocked child is killed. Its probe is repeated once it is gone.
	probeTimeout = time.Minute
	retryPause   = time.Second
)

// System is the Host of a real machine. It probes in child processes.
type System struct {
	children *childPool
	locating chan struct{} // holds a token during Locate
}

// NewSystem returns a System whose children run command; see storagebeat.ChildMain.
func NewSystem(command []string) *System {
	return &System{
		children: newChildPool(storagebeat.ChildConfig{Command: command, Timeout: probeTimeout}),
		locating: make(chan struct{}, 1),
	}
}

// Locate finds the disks in the mount table. It reads symbolic links on local file systems only.
// If one of those hangs, a single goroutine stays blocked until it answers.
func (s *System) Locate(ctx context.Context, disks []Disk) ([]Location, error) {
	mounts, err := fileid.ReadMounts()
	if err != nil {
		return nil, err
	}
	found := make(chan []Location, 1)
	select {
	case s.locating <- struct{}{}:
		go func() {
			found <- locate(mounts, disks)
			<-s.locating
		}()
	case <-ctx.Done():
	}
	select {
	case places := <-found:
		return places, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("resolve the paths of disks: %w", ctx.Err())
	}
}

func locate(mounts fileid.Mounts, disks []Disk) []Location {
	places := make([]Location, len(disks))
	for i, disk := range disks {
		p := &places[i]
		if p.Path, p.Name, p.Mount = mounts.Locate(disk.Path); p.Name == "/dev" {
			p.Storage = Storage{Name: disk.Path}
		}
	}
	return places
}

// Probe tests a disk's storage with one child process, however long that hangs.
func (s *System) Probe(ctx context.Context, disk Disk) (Space, error) {
	var space Space
	err := s.children.use(func(child *storagebeat.Child) (err error) {
		for {
			space, err = child.ReachStorage(ctx, disk.Path, disk.Write)
			if !errors.Is(err, storagebeat.ErrTimeout) && !errors.Is(err, storagebeat.ErrStuck) {
				return err
			}
			if !sleep.For(ctx, retryPause) {
				return err
			}
		}
	})
	return space, err
}

// Close ends the child processes. No probe may be running.
func (s *System) Close() error { return s.children.close() }
