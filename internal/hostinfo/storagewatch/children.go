package storagewatch

import (
	"errors"
	"sync"
	"time"

	"github.com/haven-ha/haven/storagebeat"
)

const (
	// idleChildWait is how long a probe waits for an idle child before it starts another.
	idleChildWait = 100 * time.Millisecond
	// keepSpares is how long extra children are kept after the last slow probe.
	keepSpares = time.Minute
)

// childPool is a pool of child processes. While probes are fast, they share one. While they are slow,
// the pool keeps the extra ones: starting them again for each round would add to the load of a host
// that is already overloaded.
type childPool struct {
	config storagebeat.ChildConfig
	idle   chan *storagebeat.Child

	mu       sync.Mutex // guards lastSlow, and is held for sending to idle
	lastSlow time.Time
}

func newChildPool(config storagebeat.ChildConfig) *childPool {
	return &childPool{config: config, idle: make(chan *storagebeat.Child, 2*maxProbes)}
}

// use calls probe with exclusive use of a child.
func (c *childPool) use(probe func(*storagebeat.Child) error) (err error) {
	begun := time.Now()
	var child *storagebeat.Child
	select {
	case child = <-c.idle:
	case <-time.After(idleChildWait):
		if child, err = storagebeat.NewChild(c.config); err != nil {
			return err
		}
	}
	err = probe(child)
	if !c.keep(child, time.Since(begun)) {
		_ = child.Close() // A blocked child exits when its storage answers.
	}
	return err
}

// keep puts a child back into the pool if that still needs it, and reports whether it did.
func (c *childPool) keep(child *storagebeat.Child, took time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if took >= idleChildWait {
		c.lastSlow = time.Now()
	}
	wanted := 1
	if time.Since(c.lastSlow) < keepSpares {
		wanted = cap(c.idle)
	}
	if len(c.idle) >= wanted {
		return false
	}
	c.idle <- child
	return true
}

// close ends the idle children.
func (c *childPool) close() (err error) {
	for {
		select {
		case child := <-c.idle:
			err = errors.Join(err, child.Close())
		default:
			return err
		}
	}
}
