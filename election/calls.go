package election

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// maxCalls bounds how many requests may wait for Raft at once. Raft's futures
// cannot be abandoned, so each that never ends costs a goroutine.
const maxCalls = 128

// errWaitEnded is returned when the caller's context ends before the call does.
var errWaitEnded = errors.New("no answer in time")

// calls counts the requests to Raft that are under way.
type calls struct {
	mu     sync.Mutex
	n      int
	closed bool
	idle   chan struct{} // closed when n is 0 and no more may start
}

func newCalls() *calls { return &calls{idle: make(chan struct{})} }

// start runs f in a goroutine, unless too many run or the node is closing.
func (c *calls) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.n >= maxCalls {
		return false
	}
	c.n++
	go func() {
		defer c.end()
		f()
	}()
	return true
}

func (c *calls) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n--
	if c.closed && c.n == 0 {
		close(c.idle)
	}
}

// do runs f and waits until it returns or ctx ends. After errWaitEnded, f keeps running.
func (c *calls) do(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	if !c.start(func() { done <- f() }) {
		return errBusy
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errors.Join(errWaitEnded, ctx.Err())
	}
}

var errBusy = errors.Join(errors.New("raft is shutting down or has too many pending calls"), haven.ErrUnavailable)

// close rejects new calls and waits up to d for the pending ones. It must precede
// Raft's shutdown, after which queued requests are never answered.
func (c *calls) close(d time.Duration) {
	c.mu.Lock()
	if !c.closed {
		c.closed = true
		if c.n == 0 {
			close(c.idle)
		}
	}
	c.mu.Unlock()
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-c.idle:
	case <-t.C:
	}
}
