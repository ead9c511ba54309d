package detect

import (
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/evidence"
	"github.com/haven-ha/haven/internal/agent/heartbeat"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// WatchdogAcks is what a master keeps about the watchdogs of hosts: what it answered, and
// what was asked of the ledger. It is bounded by the number of hosts.
type WatchdogAcks struct {
	mu     sync.Mutex
	reign  *consensus.Leadership
	acked  map[haven.HostID]dogAck
	doubts map[haven.HostID]bool
	turns  map[haven.HostID]chan struct{}
	// refused is what the ledger did not take, so that it is not asked again with every
	// report: each question is an entry in the log.
	refused map[haven.HostID]dogRefusal
}

type dogRefusal struct {
	boot  haven.BootID
	asked haven.Watchdog
	at    time.Time
}

// dogAck is when a host's report was answered last, or at least taken.
type dogAck struct {
	boot haven.BootID
	at   time.Time
}

func newDogs() *WatchdogAcks {
	return &WatchdogAcks{acked: map[haven.HostID]dogAck{}, doubts: map[haven.HostID]bool{}, turns: map[haven.HostID]chan struct{}{}, refused: map[haven.HostID]dogRefusal{}}
}

// Answered notes that a host may have life from this moment: before the answer
// that gives it leaves.
func (d *WatchdogAcks) Answered(host haven.HostID, boot haven.BootID, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.acked[host]; old.boot != boot || at.After(old.at) {
		d.acked[host] = dogAck{boot, at}
	}
}

func (d *WatchdogAcks) LastAnswer(host haven.HostID, boot haven.BootID) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.acked[host]; a.boot == boot {
		return a.at
	}
	return time.Time{}
}

// Turn is held by the one report of a host about whose watchdog the ledger is
// being asked.
func (d *WatchdogAcks) Turn(host haven.HostID) chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.turns[host] == nil {
		d.turns[host] = make(chan struct{}, 1)
	}
	return d.turns[host]
}

// Doubt says whether a declaration of the host may be in the log of this reign
// that is not in the ledger yet.
func (d *WatchdogAcks) Doubt(m *consensus.Leadership, host haven.HostID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reign != m { // What earlier terms left in the log was applied before this reign.
		d.reign = m
		clear(d.doubts)
	}
	return d.doubts[host]
}

func (d *WatchdogAcks) Settle(host haven.HostID, doubt bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.doubts[host] = doubt
}

// Refuses says whether the ledger refused a host just this lately.
func (d *WatchdogAcks) Refuses(r *peer.Report, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	no, ok := d.refused[r.Host]
	return ok && no.boot == r.Boot && no.asked.Equal(r.Watchdog) && now.Sub(no.at) < evidence.RejectionFor
}

func (d *WatchdogAcks) Refuse(r *peer.Report, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refused[r.Host] = dogRefusal{r.Boot, r.Watchdog, now}
}

// dogCounts counts the watchdogs of all hosts, for one mastery. It belongs to the
// judge loop.
type dogCounts struct {
	reign  *consensus.Leadership
	counts map[haven.HostID]*fencing.ByTime
}

// countDogs counts what follows from the watchdogs that are declared. Only a
// master counts. The stores were looked at after the given moment.
func (lp *Loop) countDogs(now time.Time, snaps []storagebeat.Snapshot) (*consensus.Leadership, map[haven.HostID]fencing.TimeCount) {
	m := lp.d.Consensus.Leading()
	if m != lp.dogCounts.reign {
		lp.dogCounts = dogCounts{m, map[haven.HostID]*fencing.ByTime{}}
	}
	if m == nil {
		return nil, nil
	}
	ins := map[haven.HostID]fencing.TimeInput{}
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			if h.Watchdog.Armed() && !h.ProvedDead() && id != lp.d.Host {
				ins[id] = fencing.TimeInput{Now: now, Boot: h.Boot, Promised: h.Watchdog, ReadTimeout: lp.d.Config.Heartbeat.IOTimeout}
			}
		}
	})
	var told []evidence.NeighbourBeats
	if len(ins) > 0 {
		told = lp.d.Evidence.NeighbourBeats(now.Add(-lp.d.Config.Detection.Silence))
	}
	out := make(map[haven.HostID]fencing.TimeCount, len(ins))
	for id, in := range ins {
		in.Acked = m.ReadyAt
		if at := lp.Watchdogs.LastAnswer(id, in.Boot); at.After(in.Acked) {
			in.Acked = at
		}
		in.Sights = append(lp.ownSights(id, now, time.Now(), snaps), ToldSights(id, told)...)
		if lp.dogCounts.counts[id] == nil {
			lp.dogCounts.counts[id] = &fencing.ByTime{}
		}
		out[id] = lp.dogCounts.counts[id].Step(in)
	}
	for id := range lp.dogCounts.counts {
		if _, armed := ins[id]; !armed {
			delete(lp.dogCounts.counts, id)
		}
	}
	return m, out
}

// ownSights are a host's records as this agent reads them. The snapshots were
// taken between two moments.
func (lp *Loop) ownSights(id haven.HostID, before, after time.Time, snaps []storagebeat.Snapshot) []fencing.BeatSight {
	var all []fencing.BeatSight
	for _, s := range snaps {
		v := s.Host(id).Agent
		if !v.Seen {
			continue
		}
		all = append(all, fencing.BeatSight{
			Reader: lp.d.Host, Store: heartbeat.StoreID(s), Name: s.Store, Vouched: heartbeat.Verified(s, v), Moving: v.Moving == haven.Yes, Changed: v.Moving != haven.Unknown,
			Boot: v.Beat.Boot, Watchdog: v.Beat.Watchdog, ReadAt: before.Add(-s.Health.ReadAge), ChangedAt: after.Add(-v.Age),
		})
	}
	return all
}

// ToldSights are a host's records as neighbours read them that were asked about it.
func ToldSights(id haven.HostID, told []evidence.NeighbourBeats) []fencing.BeatSight {
	var all []fencing.BeatSight
	for _, t := range told {
		for _, b := range t.Beats {
			if b.Host != id || b.Helper || b.Boot == "" || t.Observer == id {
				continue
			}
			s := fencing.BeatSight{
				Reader: t.Observer, Store: b.StoreID, Name: b.Store, Vouched: b.Vouched, Moving: b.Moving == haven.Yes, Changed: b.Moving != haven.Unknown,
				Boot: b.Boot, Watchdog: b.Watchdog.Duration(),
			}
			all = append(all, s.Told(t.Asked, t.At, b.ReadAge.Duration(), b.ChangedAge.Duration()))
		}
	}
	return all
}
