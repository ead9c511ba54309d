package cluster

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/haven-ha/haven"
)

// pings is the number of attempts per Ping, to tolerate packet loss.
const pings = 3

// Ping returns the UDP round-trip time to a host's gossip port. It changes no member's
// state, and takes at most three probe timeouts.
func (c *Cluster) Ping(host haven.HostID) (took time.Duration, err error) {
	c.mu.Lock()
	addr, known := c.table.peers[host]
	closing := c.closing
	c.mu.Unlock()
	switch {
	case closing:
		return 0, ErrClosed
	case !known:
		return 0, errors.New("not a configured host")
	}
	for range pings {
		if took, err = c.list.Ping(string(host), net.UDPAddrFromAddrPort(addr)); err == nil {
			return took, nil
		}
	}
	return 0, fmt.Errorf("ping %s by gossip: %w", host, err)
}
