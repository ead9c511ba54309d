package settings

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/config"
)

// diskTimeout bounds the wait for one read or write of a local file (P8).
const diskTimeout = 2 * time.Second

var errDiskHangs = errors.New("the file system does not answer")

// disk runs file operations one at a time, so that a hung file system blocks at most one goroutine.
type disk struct {
	lock  chan struct{}
	hangs atomic.Bool // the running call has exceeded diskTimeout
}

func newDisk() *disk { return &disk{lock: make(chan struct{}, 1)} }

// do runs f and returns its result. After diskTimeout it returns errDiskHangs, and f continues in the background.
func (k *disk) do(f func() error) error {
	if k.hangs.Load() && len(k.lock) > 0 {
		return errDiskHangs
	}
	limit := time.NewTimer(diskTimeout)
	defer limit.Stop()
	select {
	case k.lock <- struct{}{}:
		k.hangs.Store(false)
	case <-limit.C:
		return errDiskHangs
	}
	done := make(chan error, 1)
	go func() {
		done <- f()
		<-k.lock
	}()
	select {
	case err := <-done:
		return err
	case <-limit.C:
		k.hangs.Store(true)
		return errDiskHangs
	}
}

// read loads a configuration file.
func (k *disk) read(load func() (*config.Config, error)) (*config.Config, error) {
	var cfg *config.Config
	if err := k.do(func() (err error) { cfg, err = load(); return err }); err != nil {
		return nil, err
	}
	return cfg, nil
}
