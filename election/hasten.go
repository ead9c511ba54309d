package election

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// timeoutMargin is the amount by which the heartbeat timeout is shortened to make Raft check it.
const timeoutMargin = time.Millisecond

// minLeaderCheck is the minimum interval between two checks of the leader's last contact.
const minLeaderCheck = 10 * time.Millisecond

// hastenElections makes this follower start an election as soon as it has not heard
// from its leader for the heartbeat timeout.
//
// Raft checks for that only on a randomized timer of one to two timeouts. A follower
// grants no vote while it still has a leader, so an election waits for the slowest
// member of a majority, which takes two to three timeouts. However, Raft checks at
// once when its timeout is shortened, so this loop shortens and restores it. The
// rules for campaigning and voting do not change.
func (n *Node) hastenElections(ctx context.Context) {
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
		if silent < n.cfg.Heartbeat+timeoutMargin {
			timer.Reset(max(n.cfg.Heartbeat+timeoutMargin-silent, minLeaderCheck))
			continue
		}
		conf := n.raft.ReloadableConfig()
		for _, timeout := range []time.Duration{n.cfg.Heartbeat, n.cfg.Heartbeat + timeoutMargin} {
			conf.HeartbeatTimeout = timeout
			if err := n.raft.ReloadConfig(conf); err != nil {
				n.cfg.Log.Error("raft rejected its heartbeat timeout", "timeout", timeout, "err", err)
			}
		}
		timer.Reset(n.cfg.Heartbeat) // The server is now a candidate, unless it has no vote.
	}
}

// adaptElectionTimeout gives a slow store the time to vote. Only hastenElections calls it, so that no
// change of Raft's configuration undoes another.
func (n *Node) adaptElectionTimeout() {
	conf, timeout := n.raft.ReloadableConfig(), n.store.electionTimeout()+timeoutMargin
	if conf.ElectionTimeout == timeout {
		return
	}
	conf.ElectionTimeout = timeout
	if err := n.raft.ReloadConfig(conf); err != nil {
		n.cfg.Log.Error("raft rejected its election timeout", "timeout", timeout, "err", err)
	}
}
