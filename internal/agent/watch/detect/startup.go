package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// startupGrace is the state of the start-up grace period: the time after the cluster starts in which hosts that are
// not up yet are not fenced. Once over, it does not begin again in this process.
type startupGrace struct {
	began time.Duration // on the detector's clock
	over  bool
	seen  map[haven.HostID]bool // hosts that have been up since the cluster started
	// booted has the hosts that have written a heartbeat since then, even if only their helper runs.
	booted map[haven.HostID]bool
	// complete is set once the cluster's start waits for no host any more.
	complete bool
	// lastUp is when each host was last seen up, on the detector's clock.
	lastUp map[haven.HostID]time.Duration
	// inMaintenance has the hosts that were in maintenance, and have not been up since the cluster started. The start
	// does not wait for them, but each keeps its own time to boot, because its maintenance may end first.
	inMaintenance map[haven.HostID]bool
	// bootTimeRemaining is how much longer the other hosts may need to boot. Unlike the grace period, this timer restarts
	// whenever the quorum returns after a loss of power.
	bootTimeRemaining time.Duration
}

// addStartup sets when the cluster started, and whether its start-up grace is over.
func (lp *Loop) addStartup(in *detector.Input, s *ledger.State, now time.Time) {
	g, startup, cfg := &lp.grace, &lp.d.Evidence.Startup, &lp.d.Config.Current().Detection
	if in.Self.Master {
		startup.Merge(now, peer.Startup{})
	}
	state, known := startup.State(now)
	began, recent := lp.d.Clock.At(now)-state.Age.Duration(), lp.d.Clock.At(now)-cfg.SuspectAfter
	for i := range in.Hosts {
		h := &in.Hosts[i]
		if wroteHeartbeatSince(h, began) {
			g.booted[h.ID] = true
		}
		if known && (g.booted[h.ID] || isUp(h, began, recent)) {
			g.lastUp[h.ID] = lp.d.Clock.At(now)
		}
		if at, wasUp := g.lastUp[h.ID]; !known || (wasUp && at >= began) {
			delete(g.inMaintenance, h.ID)
		} else if h.Maintenance {
			g.inMaintenance[h.ID] = true
		}
	}
	if !known || state.Complete {
		clear(g.seen)
		clear(g.booted)
	} else if len(in.Hosts) == len(lp.d.Hosts.All()) && g.allBooted(in, s, began, recent) {
		startup.MarkComplete()
	}
	if age := state.Age.Duration(); known && !g.over {
		g.began = began
		// Even if all hosts are up, the grace lasts for Silence. No host can be declared failed sooner, and the
		// status should not suggest otherwise.
		g.over = age >= cfg.StartUpGrace || (state.Complete && age >= cfg.Silence)
	}
	in.Self.Started, in.Self.Running = g.began, g.over
	g.bootTimeRemaining, g.complete = 0, state.Complete
	mayStillBoot := known && (!state.Complete || len(g.inMaintenance) > 0)
	if age := state.Age.Duration(); mayStillBoot && powerWasLost(s, now.Add(-age)) && !lp.d.Heartbeats.OnlyThisHostRebooted() {
		g.bootTimeRemaining = max(0, haven.MaxBootDuration-age)
	}
}

// clockMargin allows for skew between this host's clock and that of the master that wrote a ledger entry.
const clockMargin = 10 * time.Second

// powerWasLost reports whether a loss of power may have ended the quorum that returned at the given time:
// a host has rebooted since, or a missing host's BMC fell silent too. Otherwise only the network failed.
func powerWasLost(s *ledger.State, returned time.Time) bool {
	since := returned.Add(-clockMargin)
	for _, h := range s.Hosts {
		if in := s.Incidents[h.Incident]; h.RebootedAt.After(since) || (in != nil && in.BMCLost && in.OpenedAt.After(since)) {
			return true
		}
	}
	return false
}

// bootWait returns how much longer to wait for a host that fell silent when the quorum was lost and may
// still be booting, or 0. A host with a storage fence is waited for only if its power is reported on. If its
// power never returns, cutting it off from storage is the only way to recover its VMs, so that is not
// delayed.
func (lp *Loop) bootWait(host haven.HostID, now time.Time) time.Duration {
	g, left := &lp.grace, lp.grace.bootTimeRemaining
	hasBooted := g.seen[host] || g.booted[host] || (g.complete && !g.inMaintenance[host])
	if left == 0 || hasBooted {
		return 0
	}
	returned := now.Add(left - haven.MaxBootDuration)
	if _, on := lp.d.Power.Readings.Outage(host, now, returned); !on && len(lp.d.Power.Storage(host)) > 0 {
		return 0
	}
	return left
}

// allBooted records which hosts are up. It reports whether every host has been up or need not be waited for,
// so that the grace period can end early.
func (g *startupGrace) allBooted(in *detector.Input, s *ledger.State, began, recent time.Duration) bool {
	all := true
	for i := range in.Hosts {
		h := &in.Hosts[i]
		if isUp(h, began, recent) {
			g.seen[h.ID] = true
		}
		// Only the master knows that its ledger is up to date.
		exempt := in.Self.Master && (h.Boot == "" || staysInMaintenance(s, s.Hosts[h.ID]) || s.Hosts[h.ID].ConfirmedOff())
		all = all && (g.seen[h.ID] || exempt || h.Role == haven.RoleWitness)
	}
	return all
}

// staysInMaintenance reports whether only an operator can end a host's maintenance. That of a roll or a cluster
// shutdown may end while the host still boots. A host that is being emptied can be fenced, so it does not count.
func staysInMaintenance(s *ledger.State, h *ledger.Host) bool {
	return h != nil && s.OutOfService(h) && h.Maintenance.PlannedWorkID == ""
}

// isUp reports whether a host's agent runs. Gossip alone does not show that: an agent that was cut off
// still lists hosts that have gone, and passes them on when it returns.
func isUp(h *detector.Host, began, recent time.Duration) bool {
	return (h.Report.Heard && h.Report.At >= recent) || (h.Gossip.State == detector.GossipAlive && (wroteHeartbeatSince(h, began) || h.Storeless))
}

// wroteHeartbeatSince reports whether a host's agent or helper was seen to write at or after t. A heartbeat
// counts as moving until heartbeat.stale_after has passed, which may take longer than another host's boot.
func wroteHeartbeatSince(h *detector.Host, t time.Duration) bool {
	return slices.ContainsFunc(h.Heartbeats, func(b detector.Heartbeat) bool { return b.Moving == haven.Yes && !b.Undated && b.ChangedAt >= t })
}
