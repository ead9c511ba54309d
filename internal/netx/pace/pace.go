// Package pace keeps a bulk transfer from delaying other traffic on its link.
//
// TCP fills the queue in front of the slowest link. If that queue is deep, every other packet waits
// in it for seconds, and Raft's heartbeats time out. A paced connection has only as much data
// unacknowledged as the link delivered in the last 50 ms. That keeps the link busy and the queue
// about 50 ms long, whatever the link's speed.
package pace

import (
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// queueDelay is the round-trip time at which transfers slow down. It is a tenth of the fast profile's lease.
	queueDelay = 50 * time.Millisecond
	// minWindow is added to each window, so that a new transfer gains its share of a busy link.
	minWindow = 32 << 10
	// minPiece is the size of a full TLS record.
	minPiece  = 16 << 10
	pollEvery = 2 * time.Millisecond
	// maxWait bounds the wait for acknowledgements. The next write then reports a broken connection.
	maxWait = time.Second
)

// sendQueue is the kernel's view of a TCP connection.
type sendQueue interface {
	// unacknowledged returns the bytes that were written and have not arrived yet.
	unacknowledged() (int, error)
}

type conn struct {
	net.Conn
	queue  sendQueue // nil if the connection is not a kernel socket
	batch  *batcher  // nil without Batched
	limit  *Limit
	closed chan struct{}
	once   sync.Once

	window  int       // bytes that may be unacknowledged
	since   time.Time // when the window was computed
	offered int       // bytes that were unacknowledged then, or written since
}

// New paces the writes to c, and counts them against limit. Only one goroutine may write at a time.
func New(c net.Conn, limit *Limit) net.Conn { return newConn(c, queueOf(c), limit) }

func newConn(c net.Conn, queue sendQueue, limit *Limit) *conn {
	return &conn{Conn: c, queue: queue, batch: batcherOf(c), limit: limit, closed: make(chan struct{}), window: minWindow, since: time.Now()}
}

func (c *conn) Write(p []byte) (written int, err error) {
	for written < len(p) {
		n, err := c.awaitRoom(len(p) - written)
		if err != nil {
			return written, err
		}
		n, wait := c.limit.reserve(n, time.Now())
		if err := c.sleep(wait); err != nil {
			return written, err
		}
		n, err = c.send(p[written : written+n])
		written += n
		c.offered += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// send passes p to the network in large packets, although TLS writes each record separately.
func (c *conn) send(p []byte) (int, error) {
	if c.batch == nil {
		return c.Conn.Write(p)
	}
	c.batch.hold()
	n, err := c.Conn.Write(p)
	return n, errors.Join(err, c.batch.flush())
}

// awaitRoom waits until the window has room, and returns how many of want bytes fit.
func (c *conn) awaitRoom(want int) (int, error) {
	if c.queue == nil {
		return want, nil
	}
	least := min(want, minPiece)
	for began := time.Now(); time.Since(began) < maxWait; {
		queued, err := c.queue.unacknowledged()
		if err != nil {
			return 0, err
		}
		if elapsed := time.Since(c.since); elapsed >= queueDelay {
			rate := float64(max(0, c.offered-queued)) / elapsed.Seconds()
			// The average smooths out acknowledgements that arrive in bursts.
			c.window = (c.window + minWindow + int(rate*queueDelay.Seconds())) / 2
			c.since, c.offered = time.Now(), queued
		}
		if room := c.window - queued; room >= least {
			return min(want, room), nil
		}
		if err := c.sleep(pollEvery); err != nil {
			return 0, err
		}
	}
	return least, nil
}

func (c *conn) sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-c.closed:
		return net.ErrClosed
	}
}

func (c *conn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
