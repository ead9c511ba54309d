package election

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// nudge is by how much the heartbeat timeout is changed to have Raft look at it.
const nudge = time.Millisecond

// leastLook bounds how often a follower looks whether its leader is silent.
const leastLook = 10 * time.Millisecond

// hasten has this follower stand for election as soon as its leader was silent for
// the heartbeat timeout.
//
// By itself Raft looks for that when a timer ends that takes one to two timeouts, and
// began some time. Nobody votes while he believes in a leader, so an election waits
// for the slowest of a majority: two to three timeouts. But Raft looks at once when
// the timeout is made shorter. Who votes for whom, and when somebody may stand, does
// not change by this.
func (n *Node) hasten(ctx context.Context) {
	timer := time.NewTimer(n.cfg.Heartbeat)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		n.adaptElectionTimeout()
		silent := time.Since(n.raft.LastContact())
		if leader, _ := n.raft.LeaderWithID(); n.raft.State() != raft.Follower || leader == "" {
			timer.Reset(n.cfg.Heartbeat)
			continue
		}
		if silent < n.cfg.Heartbeat+nudge {
			timer.Reset(max(n.cfg.Heartbeat+nudge-silent, leastLook))
			continue
		}
		conf := n.raft.ReloadableConfig()
		for _, timeout := range []time.Duration{n.cfg.Heartbeat, n.cfg.Heartbeat + nudge} {
			conf.HeartbeatTimeout = timeout
			if err := n.raft.ReloadConfig(conf); err != nil {
				n.cfg.Log.Error("raft rejected its heartbeat timeout", "timeout", timeout, "err", err)
			}
		}
		timer.Reset(n.cfg.Heartbeat) // It stands now, or is no voter.
	}
}

// adaptElectionTimeout gives a slow store the time to vote. Only hasten calls it, so that no change
// of Raft's configuration undoes another.
func (n *Node) adaptElectionTimeout() {
	conf, timeout := n.raft.ReloadableConfig(), n.store.electionTimeout()+nudge
	if conf.ElectionTimeout == timeout {
		return
	}
	conf.ElectionTimeout = timeout
	if err := n.raft.ReloadConfig(conf); err != nil {
		n.cfg.Log.Error("raft rejected its election timeout", "timeout", timeout, "err", err)
	}
}
