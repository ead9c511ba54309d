package libvirt

import (
	"errors"
	"maps"
	"time"

	"github.com/haven-ha/haven"
)

// startFailure is libvirt's refusal of a start, kept in case its caller has stopped waiting. Without it, a start
// that always fails more slowly than the caller's timeout would be repeated on this host for ever.
type startFailure struct {
	err error
	at  time.Time
}

// keepFailureFor is how long a startFailure is kept. The master repeats an open order every second, so a start that
// comes much later is for another order.
const keepFailureFor = time.Minute

// keepFailure records the result of a start request if it is a definite failure.
func (c *Client) keepFailure(id haven.VMID, err error) {
	if err == nil || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrAlreadyRunning) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreportedFailures[id] = startFailure{err: err, at: time.Now()}
}

// takeFailure removes and returns the recent failure of a VM's start, or nil.
func (c *Client) takeFailure(id haven.VMID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.unreportedFailures, func(_ haven.VMID, f startFailure) bool { return time.Since(f.at) >= keepFailureFor })
	err := c.unreportedFailures[id].err
	delete(c.unreportedFailures, id)
	return err
}
