package cluster

import (
	"context"
	"slices"
	"sync"
)

// memberlist finds the others dead one by one, and the more slowly the more probes fail: a
// host that is cut off from twenty would take minutes to know, and from a thousand hours.
// So one that hears nothing calls all of them at once.
const (
	// hailAfter is after how many probe intervals of silence; in each, a packet is due.
	hailAfter = 5
	// hailRounds is how often nobody answers before nobody counts as there.
	hailRounds = 3
)

// silence is how often all members were called in vain since the transport's count of what
// came was at heard.
type silence struct {
	heard  uint64
	rounds int
}

// cutOff says whether the members that count as alive are so only because memberlist has
// not come to them yet. The first packet ends that. The caller holds the lock.
func (c *Cluster) cutOff() bool {
	return c.silence.rounds >= hailRounds && c.silence.heard == c.transport.heard.Load()
}

func (c *Cluster) hailLoop(ctx context.Context) {
	var s silence
	for sleep(ctx, hailAfter*c.cfg.Timing.ProbeInterval) {
		if heard := c.transport.heard.Load(); heard != s.heard {
			s = silence{heard: heard}
			continue
		}
		c.hail()
		s.rounds++
		c.mu.Lock()
		c.silence = s
		c.mu.Unlock()
	}
}

// hail pings all members that count as alive, and waits for three probe timeouts at most.
func (c *Cluster) hail() {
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
