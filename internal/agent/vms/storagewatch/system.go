package storagewatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	// probeTimeout is when a blocked child is killed. Its probe is repeated once it is gone.
	probeTimeout = time.Minute
	retryPause   = time.Second
	// shareWithin is how long a probe waits for the resident child before it starts its own.
	shareWithin = 100 * time.Millisecond
)

// System is the Host of a real machine. It probes in child processes, and keeps one between probes.
type System struct {
	config   storagebeat.ChildConfig
	idle     chan *storagebeat.Child
	locating chan struct{} // holds a token during Locate
}

// NewSystem returns a System whose children run command; see storagebeat.ChildMain.
func NewSystem(command []string) *System {
	return &System{
		config: storagebeat.ChildConfig{Command: command, Timeout: probeTimeout},
		idle:   make(chan *storagebeat.Child, 1), locating: make(chan struct{}, 1),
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
func (s *System) Probe(ctx context.Context, disk Disk) (err error) {
	var child *storagebeat.Child
	select {
	case child = <-s.idle:
	case <-time.After(shareWithin):
		if child, err = storagebeat.NewChild(s.config); err != nil {
			return err
		}
	}
	defer s.release(child)
	for {
		err = child.ReachStorage(ctx, disk.Path, disk.Write)
		if !errors.Is(err, storagebeat.ErrTimeout) && !errors.Is(err, storagebeat.ErrStuck) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryPause):
		}
	}
}

func (s *System) release(child *storagebeat.Child) {
	select {
	case s.idle <- child:
	default:
		_ = child.Close() // One that is blocked ends when its storage answers.
	}
}

// Close ends the resident child. No probe may be running.
func (s *System) Close() error {
	select {
	case child := <-s.idle:
		return child.Close()
	default:
		return nil
	}
}
