package detect

import (
	"cmp"
	"slices"
	"sync"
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

// WatchdogAcks tracks, on the master, when each host's report was last answered, because an answer allows
// the host to keep feeding its watchdog. It also tracks which declarations were proposed to the ledger. A
// declaration is a host's statement of how soon its watchdog resets it. Memory use is bounded by the number
// of hosts.
type WatchdogAcks struct {
	mu            sync.Mutex
	term          *consensus.Leadership
	acked         map[haven.HostID]watchdogAck
	maybePending  map[haven.HostID]bool
	proposalLocks map[haven.HostID]chan struct{}
	// refused holds declarations that the ledger rejected, so that they are not proposed again with
	// every report: each proposal is a log entry.
	refused map[haven.HostID]watchdogRefusal
}

type watchdogRefusal struct {
	boot        haven.BootID
	declaration haven.Watchdog
	at          time.Time
}

// watchdogAck is when a host's report was last answered, or at least accepted.
type watchdogAck struct {
	boot haven.BootID
	at   time.Time
}

func newWatchdogAcks() *WatchdogAcks {
	return &WatchdogAcks{acked: map[haven.HostID]watchdogAck{}, maybePending: map[haven.HostID]bool{}, proposalLocks: map[haven.HostID]chan struct{}{}, refused: map[haven.HostID]watchdogRefusal{}}
}

// RecordAnswer records that a host may extend its watchdog from this moment. Call it before the answer is
// sent.
func (d *WatchdogAcks) RecordAnswer(host haven.HostID, boot haven.BootID, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.acked[host]; old.boot != boot || at.After(old.at) {
		d.acked[host] = watchdogAck{boot, at}
	}
}

// Forget drops what is kept about a removed host.
func (d *WatchdogAcks) Forget(host haven.HostID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.acked, host)
	delete(d.proposalLocks, host)
	delete(d.refused, host)
}

// LastAnswer returns when a boot of a host was last answered, or the zero time.
func (d *WatchdogAcks) LastAnswer(host haven.HostID, boot haven.BootID) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.acked[host]; a.boot == boot {
		return a.at
	}
	return time.Time{}
}

// ProposalLock returns the semaphore that a report holds while it proposes its host's watchdog declaration.
func (d *WatchdogAcks) ProposalLock(host haven.HostID) chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.proposalLocks[host] == nil {
		d.proposalLocks[host] = make(chan struct{}, 1)
	}
	return d.proposalLocks[host]
}

// MayBePending reports whether this term's log may hold a declaration of the host that is not applied yet.
func (d *WatchdogAcks) MayBePending(m *consensus.Leadership, host haven.HostID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.term != m { // Entries of earlier terms were applied before this one began.
		d.term = m
		clear(d.maybePending)
	}
	return d.maybePending[host]
}

// SetMayBePending sets the value that MayBePending returns.
func (d *WatchdogAcks) SetMayBePending(host haven.HostID, doubt bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.maybePending[host] = doubt
}

// RecentlyRejected reports whether the ledger recently rejected the same declaration.
func (d *WatchdogAcks) RecentlyRejected(r *peer.Report, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	no, ok := d.refused[r.Host]
	return ok && no.boot == r.Boot && no.declaration.Equal(r.Watchdog) && now.Sub(no.at) < evidence.RejectionTTL
}

// RecordRejection records that the ledger rejected a report's declaration.
func (d *WatchdogAcks) RecordRejection(r *peer.Report, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refused[r.Host] = watchdogRefusal{r.Boot, r.Watchdog, now}
}

// countdowns holds each host's watchdog countdown for one master term. It is owned by Loop.Run.
type countdowns struct {
	term   *consensus.Leadership
	counts map[haven.HostID]*fencing.ByTime
}

// advanceCountdowns advances the countdown of every armed watchdog, on the master only. The snapshots
// must have been taken after now.
func (lp *Loop) advanceCountdowns(now time.Time, snaps []storagebeat.Snapshot) (*consensus.Leadership, map[haven.HostID]fencing.TimeCount) {
	m := lp.d.Consensus.Leading()
	if m != lp.countdowns.term {
		lp.countdowns = countdowns{m, map[haven.HostID]*fencing.ByTime{}}
	}
	if m == nil {
		return nil, nil
	}
	ins := map[haven.HostID]fencing.TimeInput{}
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			if h.Watchdog.Armed() && !h.ProvedDead() && id != lp.d.Host {
				ins[id] = fencing.TimeInput{Now: now, Boot: h.Boot, Promised: h.Watchdog, ReadTimeout: lp.d.Config.Current().Heartbeat.IOTimeout}
			}
		}
	})
	var reported []evidence.NeighbourHeartbeats
	if len(ins) > 0 {
		reported = lp.d.Evidence.NeighbourHeartbeats(now.Add(-lp.d.Config.Current().Detection.Silence))
	}
	out := make(map[haven.HostID]fencing.TimeCount, len(ins))
	for id, in := range ins {
		in.Acked = m.SoleMasterSince
		if at := lp.Watchdogs.LastAnswer(id, in.Boot); at.After(in.Acked) {
			in.Acked = at
		}
		in.Sights = append(lp.ownHeartbeats(id, now, time.Now(), snaps, in.ReadTimeout), reportedHeartbeats(id, reported, in.ReadTimeout)...)
		if lp.countdowns.counts[id] == nil {
			lp.countdowns.counts[id] = &fencing.ByTime{}
		}
		out[id] = lp.countdowns.counts[id].Step(in)
	}
	for id := range lp.countdowns.counts {
		if _, armed := ins[id]; !armed {
			delete(lp.countdowns.counts, id)
		}
	}
	return m, out
}

// ownHeartbeats returns a host's heartbeats as this agent read them. The snapshots were taken between
// before and after.
func (lp *Loop) ownHeartbeats(id haven.HostID, before, after time.Time, snaps []storagebeat.Snapshot, readTimeout time.Duration) []fencing.BeatSight {
	var all []fencing.BeatSight
	for _, s := range snaps {
		v, helper := s.Host(id).Agent, s.Host(id).Helper
		if !v.Seen {
			continue
		}
		observation := fencing.BeatSight{
			Reader: lp.d.Host, Store: heartbeat.StoreID(s), Name: s.Store, Vouched: heartbeat.Verified(s, v), Moving: v.Moving == haven.Yes, Changed: v.Moving != haven.Unknown,
			Boot: v.Beat.Boot, Watchdog: v.Beat.Watchdog, ReadAt: before.Add(-s.Health.ReadAge), ChangedAt: after.Add(-v.Age), ChangeTook: v.Took,
			HelperUnread: !helper.Missing && !helper.Whole,
		}
		if helper.Seen {
			observation.HelperWrote = after.Add(cmp.Or(helper.Took, readTimeout) - helper.Age)
			observation.Moving = observation.Moving || (helper.Moving == haven.Yes && helper.Beat.Boot == observation.Boot)
		}
		all = append(all, observation)
	}
	return all
}

// reportedHeartbeats returns a host's heartbeats as reported by the neighbours that were asked about it.
func reportedHeartbeats(id haven.HostID, reported []evidence.NeighbourHeartbeats, readTimeout time.Duration) []fencing.BeatSight {
	var all []fencing.BeatSight
	for _, t := range reported {
		for _, b := range t.Heartbeats {
			if b.Host != id || b.Helper || b.Boot == "" || t.Observer == id {
				continue
			}
			s := fencing.BeatSight{
				Reader: t.Observer, Store: b.StoreID, Name: b.Store, Vouched: b.Verified, Moving: b.Moving == haven.Yes, Changed: b.Moving != haven.Unknown,
				Boot: b.Boot, Watchdog: b.Watchdog.Duration(), ChangeTook: b.Took.Duration(),
			}
			helper := helperBeside(b, t.Heartbeats)
			s.HelperUnread = !helper.Absent && !helper.Verified
			if helper.Boot != "" {
				seen := fencing.BeatSight{ChangeTook: helper.Took.Duration()}.Told(t.RequestedAt, t.At, helper.ReadAge.Duration(), helper.ChangedAge.Duration())
				s.HelperWrote = seen.ChangedAt.Add(cmp.Or(seen.ChangeTook, readTimeout))
				s.Moving = s.Moving || (helper.Moving == haven.Yes && helper.Boot == b.Boot)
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
