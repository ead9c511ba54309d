package detect

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/storagebeat"
)

// countdowns holds each host's countdowns for one master term. It is owned by Loop.Run.
type countdowns struct {
	term  *consensus.Leadership
	hosts map[haven.HostID]*hostCountdowns
}

type hostCountdowns struct{ watchdog, lease fencing.ByTime }

// LeaseCount is the countdown of one storage lease.
type LeaseCount struct {
	fencing.TimeCount
	Serial uint64
}

// deadlines are the watchdog and the storage lease that a boot has declared.
type deadlines struct {
	boot     haven.BootID
	watchdog haven.Watchdog
	lease    haven.Lease
}

// advanceCountdowns advances the countdown of every armed watchdog and every storage lease, on the master only, and
// adds them to j. The snapshots must have been taken after now.
func (lp *Loop) advanceCountdowns(j *Result, now time.Time, snaps []storagebeat.Snapshot) {
	m := lp.d.Consensus.Leading()
	if m != lp.countdowns.term {
		lp.countdowns = countdowns{m, map[haven.HostID]*hostCountdowns{}}
	}
	if m == nil {
		return
	}
	declared := lp.declaredDeadlines()
	maps.DeleteFunc(lp.countdowns.hosts, func(id haven.HostID, _ *hostCountdowns) bool { return declared[id].boot == "" })
	cfg := lp.d.Config.Current()
	var reported []evidence.NeighbourHeartbeats
	if len(declared) > 0 {
		reported = lp.d.Evidence.NeighbourHeartbeats(now.Add(-cfg.Detection.Silence))
	}
	j.Leadership, j.Watchdogs, j.Leases = m, map[haven.HostID]fencing.TimeCount{}, map[haven.HostID]LeaseCount{}
	for id, d := range declared {
		in := fencing.TimeInput{Now: now, Boot: d.boot, Promised: d.watchdog, ReadTimeout: cfg.Heartbeat.IOTimeout}
		in.Acked = m.SoleMasterSince
		if at := lp.Watchdogs.LastAnswer(id, in.Boot); at.After(in.Acked) {
			in.Acked = at
		}
		in.Sights = append(lp.ownHeartbeats(id, now, time.Now(), snaps, in.ReadTimeout), reportedHeartbeats(id, reported, in.ReadTimeout)...)
		if lp.countdowns.hosts[id] == nil {
			lp.countdowns.hosts[id] = &hostCountdowns{}
		}
		c := lp.countdowns.hosts[id]
		if d.watchdog.Armed() {
			j.Watchdogs[id] = c.watchdog.Step(in)
		}
		if d.lease.Exists() {
			j.Leases[id] = LeaseCount{c.lease.StepLease(d.lease, in), d.lease.Serial}
		}
	}
}

// declaredDeadlines returns the other hosts that have an armed watchdog or a storage lease, and no proof.
func (lp *Loop) declaredDeadlines() map[haven.HostID]deadlines {
	all := map[haven.HostID]deadlines{}
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			declared := h.Watchdog.Armed() || h.Lease.Held.Exists()
			if declared && !h.HasProof() && id != lp.d.Host {
				all[id] = deadlines{h.Boot, h.Watchdog, h.Lease.Held}
			}
		}
	})
	return all
}

// ownHeartbeats returns a host's heartbeats as this agent read them. The snapshots were taken between
// before and after.
func (lp *Loop) ownHeartbeats(id haven.HostID, before, after time.Time, snaps []storagebeat.Snapshot, readTimeout time.Duration) []fencing.HeartbeatObservation {
	var all []fencing.HeartbeatObservation
	for _, s := range snaps {
		v, helper := s.Host(id).Agent, s.Host(id).Helper
		if !v.Seen {
			continue
		}
		observation := fencing.HeartbeatObservation{
			Reader: lp.d.Host, Store: heartbeat.StoreID(s), Name: s.Store, Verified: heartbeat.Verified(s, v), Moving: v.Moving == haven.Yes, Changed: v.Moving != haven.Unknown,
			Boot: v.Heartbeat.Boot, Watchdog: v.Heartbeat.Watchdog, ReadAt: before.Add(-s.Health.ReadAge), ChangedAt: after.Add(-v.Age), ChangeTook: v.Took,
			HelperUnread: !helper.Missing && !helper.Whole,
		}
		if helper.Seen {
			observation.HelperWrote = after.Add(cmp.Or(helper.Took, readTimeout) - helper.Age)
			observation.Moving = observation.Moving || (helper.Moving == haven.Yes && helper.Heartbeat.Boot == observation.Boot)
			observation.Lease = v.Heartbeat.Lease && helper.Heartbeat.Lease && helper.Heartbeat.Boot == observation.Boot
		}
		all = append(all, observation)
	}
	return all
}

// reportedHeartbeats returns a host's heartbeats as reported by the neighbours that were asked about it.
func reportedHeartbeats(id haven.HostID, reported []evidence.NeighbourHeartbeats, readTimeout time.Duration) []fencing.HeartbeatObservation {
	var all []fencing.HeartbeatObservation
	for _, t := range reported {
		for _, b := range t.Heartbeats {
			if b.Host != id || b.Helper || b.Boot == "" || t.Observer == id {
				continue
			}
			s := fencing.HeartbeatObservation{
				Reader: t.Observer, Store: b.StoreID, Name: b.Store, Verified: b.Verified, Moving: b.Moving == haven.Yes, Changed: b.Moving != haven.Unknown,
				Boot: b.Boot, Watchdog: b.Watchdog.Duration(), ChangeTook: b.Took.Duration(),
			}
			helper := helperBeside(b, t.Heartbeats)
			s.HelperUnread = !helper.Absent && !helper.Verified
			if helper.Boot != "" {
				seen := fencing.HeartbeatObservation{ChangeTook: helper.Took.Duration()}.Told(t.RequestedAt, t.At, helper.ReadAge.Duration(), helper.ChangedAge.Duration())
				s.HelperWrote = seen.ChangedAt.Add(cmp.Or(seen.ChangeTook, readTimeout))
				s.Moving = s.Moving || (helper.Moving == haven.Yes && helper.Boot == b.Boot)
				s.Lease = b.Lease && helper.Lease && helper.Boot == b.Boot
			}
			all = append(all, s.Told(t.RequestedAt, t.At, b.ReadAge.Duration(), b.ChangedAge.Duration()))
		}
	}
	return all
}

// helperBeside returns the helper's heartbeat from the same read as an agent's, or the zero value.
func helperBeside(agent peer.HeartbeatView, all []peer.HeartbeatView) peer.HeartbeatView {
	i := slices.IndexFunc(all, func(b peer.HeartbeatView) bool { return b.Helper && b.Host == agent.Host && b.Store == agent.Store })
	if i < 0 {
		return peer.HeartbeatView{}
	}
	return all[i]
}
