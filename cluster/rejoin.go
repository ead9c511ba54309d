package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// rejoinLoop joins, forever, every configured host that is not alive at its
// address. One exchange with one member of the other side is enough to merge
// the halves of a partition; all are tried because any may be down.
func (c *Cluster) rejoinLoop(ctx context.Context) {
	for {
		timer := time.NewTimer(c.joinMissing())
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// joinMissing starts a join of each missing host that is not being joined
// already, up to maxJobs at once, and returns when to look again.
func (c *Cluster) joinMissing() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.cfg.Timing
	wait := t.RejoinMin + rand.N(t.RejoinMax-t.RejoinMin+1)
	if c.closing || c.leaving {
		return wait
	}
	missing, alone := c.table.missing()
	if alone && len(missing) > 0 {
		wait = t.RejoinAlone + rand.N(t.RejoinAlone/4+1)
	}
	// Shuffle each time, so that hosts that are down and use their whole timeout do not
	// always delay the same other hosts.
	rand.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	earlier := len(c.joining)
	for _, id := range missing {
		if len(c.joining) >= maxJobs {
			break
		}
		if _, busy := c.joining[id]; busy {
			continue
		}
		addr, turn := c.table.peers[id], time.Duration(len(c.joining)-earlier)*joinGap(len(c.table.peers))
		c.joining[id] = struct{}{}
		c.work.Go(func() {
			if c.missingAfter(id, turn) {
				c.join(id, addr)
			}
		})
	}
	return wait
}

// joinGap is the delay between the starts of two joins. One exchange brings all members, so the first
// usually makes the others unnecessary. It takes longer in a larger cluster.
func joinGap(hosts int) time.Duration {
	return max(25*time.Millisecond, time.Duration(hosts)*400*time.Microsecond)
}

// missingAfter waits, and reports whether the host still needs to be joined. If not, it removes
// the host from c.joining.
func (c *Cluster) missingAfter(id haven.HostID, wait time.Duration) bool {
	open := sleep.For(c.transport.ctx, wait)
	c.mu.Lock()
	defer c.mu.Unlock()
	if open && !c.leaving && c.table.peers[id].IsValid() && !c.table.joined(id) {
		return true
	}
	delete(c.joining, id)
	return false
}

// join makes one full exchange with one host. It is bounded by the stream
// timeout for the connection and for each side's turn.
func (c *Cluster) join(id haven.HostID, addr netip.AddrPort) {
	_, err := c.list.Join([]string{fmt.Sprintf("%s/%s", id, addr)})
	c.mu.Lock()
	delete(c.joining, id)
	_, failedBefore := c.joinErr[id]
	if err == nil {
		delete(c.joinErr, id)
	} else {
		c.joinErr[id] = plain.Abbreviate(err.Error(), 300)
	}
	closing := c.closing
	c.mu.Unlock()
	switch {
	case closing:
	case err == nil && failedBefore:
		c.log.Info("joined a configured host after earlier failures", "host", id, "address", addr)
	case err == nil:
		c.log.Debug("joined a configured host", "host", id, "address", addr)
	case !failedBefore:
		c.log.Info("cannot join a configured host, will keep trying", "host", id, "address", addr, "error", err)
	}
}

// logLoop writes memberlist's log. memberlist logs while it holds its locks, and a
// log handler may block, so the lines come through a queue.
func (c *Cluster) logLoop(ctx context.Context) {
	out := obs.NewGossipLogger(c.log)
	for {
		select {
		case line := <-c.logLines:
			_, _ = out.Write([]byte(line)) // It never fails.
		case <-ctx.Done():
			return
		}
	}
}
