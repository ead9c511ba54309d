package helper

import (
	"net"
	"sync"
)

// Limits on open connections, in total and from one address. Further connections are closed
// immediately. A single address therefore cannot lock out other clients, and connections that send no
// request hold their slots only until headerTimeout.
const (
	maxConns        = 128
	maxConnsPerHost = 16
)

// limitListener is a listener that limits the number of open connections.
type limitListener struct {
	net.Listener

	mu   sync.Mutex
	all  int
	from map[string]int
}

func newLimitListener(ln net.Listener) *limitListener {
	return &limitListener{Listener: ln, from: map[string]int{}}
}

// Accept returns the next connection that is within the limits.
func (c *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := c.Listener.Accept()
		if err != nil {
			return nil, err
		}
		host, _, err := net.SplitHostPort(conn.RemoteAddr().String())
		if err != nil {
			host = conn.RemoteAddr().String()
		}
		if c.acquire(host) {
			return &countedConn{Conn: conn, release: sync.OnceFunc(func() { c.release(host) })}, nil
		}
		_ = conn.Close()
	}
}

func (c *limitListener) acquire(host string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all >= maxConns || c.from[host] >= maxConnsPerHost {
		return false
	}
	c.all++
	c.from[host]++
	return true
}

func (c *limitListener) release(host string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all--
	if c.from[host]--; c.from[host] == 0 {
		delete(c.from, host)
	}
}

type countedConn struct {
	net.Conn
	release func()
}

func (v *countedConn) Close() error {
	v.release()
	return v.Conn.Close()
}
