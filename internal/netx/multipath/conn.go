package multipath

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/netx"
)

// maxRechecks bounds the further checks for one write while its host is silent on all paths.
const maxRechecks = 8

// conn is an outgoing connection. If a write gets no answer, it starts a check of all paths to its host.
type conn struct {
	net.Conn
	stack        *Stack
	peer         *peer
	first, to    netip.Addr
	hasOtherPath atomic.Bool // its host has several addresses, which can change while it is open
	lost         atomic.Bool

	mu       sync.Mutex
	waiting  bool // the timer runs
	timer    *time.Timer
	rechecks int // left for the last write; 0 once it has an answer
}

func (s *Stack) track(first netip.Addr, a attempt) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.peer(first)
	c := &conn{Conn: a.conn, stack: s, peer: p, first: first, to: a.to}
	c.hasOtherPath.Store(len(p.Addresses) > 1)
	p.conns = append(p.conns, c)
	return c
}

// NetConn returns the socket.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Write(b []byte) (int, error) {
	if c.hasOtherPath.Load() {
		c.setWaiting(true)
	}
	n, err := c.Conn.Write(b)
	return n, c.explain(err)
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.setWaiting(false)
	}
	return n, c.explain(err)
}

func (c *conn) setWaiting(waiting bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rechecks = 0; waiting {
		c.rechecks = maxRechecks
	}
	c.setTimer(waiting)
}

// setTimer starts or stops the timer. The caller holds c.mu.
func (c *conn) setTimer(waiting bool) {
	switch wait := stallAfter * c.stack.cfg.Interval; {
	case waiting == c.waiting:
	case !waiting:
		c.timer.Stop()
	case c.timer == nil:
		c.timer = time.AfterFunc(wait, c.stalled)
	default:
		c.timer.Reset(wait)
	}
	c.waiting = waiting
}

func (c *conn) stalled() {
	c.mu.Lock()
	c.setTimer(false)
	c.mu.Unlock()
	c.stack.startCheck(c.first)
}

// recheck schedules another check if the last write still has no answer.
func (c *conn) recheck() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rechecks > 0 {
		c.rechecks--
		c.setTimer(true)
	}
}

func (c *conn) explain(err error) error {
	if err != nil && c.lost.Load() {
		return netx.ErrPathLost
	}
	return err
}

func (c *conn) Close() error {
	c.setWaiting(false)
	c.stack.mu.Lock()
	c.peer.conns = slices.DeleteFunc(c.peer.conns, func(o *conn) bool { return o == c })
	c.stack.dropUnused(c.peer)
	c.stack.mu.Unlock()
	if c.lost.Load() {
		return nil
	}
	return c.Conn.Close()
}
