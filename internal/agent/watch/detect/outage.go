package detect

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/agent/watch/detect/latehosts"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
)

// markAwaited sets Awaited for each host that has not yet returned from an outage that also
// affected this agent. Such a host is not fenced for a while; see package latehosts. Every voter
// tracks outages, because any of them may be the master afterwards.
func (lp *Loop) markAwaited(in *detector.Input, now time.Time) {
	at, own, last := lp.d.Clock.At(now), &in.Observers[0], lp.Latest()
	step := latehosts.Input{Wait: lp.d.Config.Current().Detection.StartUpGrace, LastActive: lp.lastActive}
	step.NoStore = len(own.Stores) > 0 && !slices.ContainsFunc(own.Stores, func(s detector.StoreView) bool {
		return !s.Hung && s.OwnBack != haven.No
	})
	step.RunsCeph = step.NoStore && lp.d.Ceph.Latest().State != cephhost.NoDaemons
	// A follower learns from gossip that it has lost the majority, and gossip is too slow to show a short
	// outage. So losing both the stores and the master's answers also counts. In a two-host cluster a lost
	// majority alone does not count, because a failure of the master causes that too, until the store votes
	// again.
	answered := now.Sub(lp.d.Evidence.LastAck().At) < lp.d.Hosts.ConnectedTimeout()
	step.NoMajority = (own.Majority == haven.No && !in.Self.Pair) || (step.NoStore && !answered && !in.Self.Master)
	step.Blind = last == nil || !last.Output.Trusted || slices.ContainsFunc(last.Output.Holds, func(h detector.Hold) bool {
		return h.Reason == haven.HoldStorageOutage
	})

	// A follower without a store has only gossip to tell which hosts are alive. It trusts gossip only while the
	// master answers, because gossip on a disconnected host is slow to declare other hosts dead.
	trustGossip := (step.NoStore || len(own.Stores) == 0) && !in.Self.Master && answered
	maps.DeleteFunc(lp.lastActive, func(_ haven.HostID, active time.Duration) bool { return at-active > 2*time.Minute })
	for i := range in.Hosts {
		h := &in.Hosts[i]
		if active := lastActive(h, at, trustGossip); h.ID != lp.d.Host && active > lp.lastActive[h.ID] {
			lp.lastActive[h.ID] = active
		}
	}
	lp.lateHosts.Step(at, step)
	for i := range in.Hosts {
		h := &in.Hosts[i]
		h.Awaited = lp.lateHosts.RemainingWait(h.ID, step.Wait) > 0 || lp.bootWait(h.ID, now) > 0
	}
}

// lastActive returns the time of a host's last sign of life in the evidence, or 0 if there is none.
func lastActive(h *detector.Host, now time.Duration, trustGossip bool) time.Duration {
	if trustGossip && h.Gossip.State == detector.GossipAlive {
		return now
	}
	at := h.Report.At
	for i := range h.Heartbeats {
		if b := &h.Heartbeats[i]; b.Moving == haven.Yes && !b.Undated {
			at = max(at, b.ChangedAt-b.Late)
		}
	}
	for i := range h.Probes {
		if p := &h.Probes[i]; p.Result == haven.Yes {
			at = max(at, p.Finished)
		}
	}
	return at
}
