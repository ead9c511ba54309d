package cluster

import (
	"context"
	"slices"
	"sync"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// memberlist declares members dead one at a time, and slows down as probes fail. A host that is cut off
// from twenty would take minutes to notice, and from a thousand, hours. So a host that receives nothing
// pings all members at once.
const (
	// pingAllAfter is the silence before that, in probe intervals. A packet is due in each.
	pingAllAfter = 5
	// pingAllRounds is the number of unanswered rounds after which this host counts as cut off.
	pingAllRounds = 3
)

// silence counts the unanswered ping rounds since the transport's receive counter had the value heard.
type silence struct {
	receiveCount uint64
	rounds       int
}

// cutOff reports whether no member answers, although memberlist may still list some as alive. The first
// received packet ends that. The caller holds the lock.
func (c *Cluster) cutOff() bool {
	return c.silence.rounds >= pingAllRounds && c.silence.receiveCount == c.transport.receiveCount.Load()
}

func (c *Cluster) pingAllLoop(ctx context.Context) {
	var s silence
	for sleep.For(ctx, pingAllAfter*c.cfg.Timing.ProbeInterval) {
		if heard := c.transport.receiveCount.Load(); heard != s.receiveCount {
			s = silence{receiveCount: heard}
			continue
		}
		c.pingAll()
		s.rounds++
		c.mu.Lock()
		c.silence = s
		c.mu.Unlock()
	}
}

// pingAll pings all live members, and waits for at most three probe timeouts.
func (c *Cluster) pingAll() {
	c.mu.Lock()
	live := slices.Clone(c.table.live)
	c.mu.Unlock()
	var calls sync.WaitGroup
	for _, host := range live {
		if host != c.cfg.Host {
			calls.Go(func() { _, _ = c.Ping(host) }) // The transport counts an answer.
		}
	}
	calls.Wait()
}
