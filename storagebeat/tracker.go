package storagebeat

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	haven "github.com/haven-ha/haven"
)

// ErrOlder means that a record is older than one that was read before: a write
// that landed late, a restored file, or a writer that should be gone.
var ErrOlder = errors.New("older than what was read before")

// pastRuns is how many superseded process runs of one writer are remembered. A record of an even older run
// would be taken for a new one, but would still have to advance before it counts.
const pastRuns = 16

// TrackerConfig says whose heartbeats are evaluated, and how. Hosts are the hosts that
// are expected to write to this store; only their heartbeats show that it works.
type TrackerConfig struct {
	Self     haven.HostID
	Writer   Writer
	Hosts    []haven.HostID
	Interval time.Duration // of the heartbeats
	// StaleAfter is how long a heartbeat must be unchanged to be stale. At least 3 of the heartbeat's own
	// intervals apply.
	StaleAfter time.Duration
}

// maxGap returns the longest normal time between two observations. Readings further apart
// do not show what happened between them, and an older change of another host's heartbeat
// does not show that the store works now. A healthy heartbeat can take two intervals to show
// a change, because the phases of writer and reader drift.
func (c TrackerConfig) maxGap() time.Duration { return c.Interval * 5 / 2 }

// lateBy returns by how much the gap since the last read of a record exceeded one interval.
// It returns 0 for up to half an interval, which is normal jitter.
func (c TrackerConfig) lateBy(shown, start time.Time) time.Duration {
	if gap := start.Sub(shown); !shown.IsZero() && gap > c.Interval*3/2 {
		return gap - c.Interval
	}
	return 0
}

// Reading is one attempt to read a whole store.
type Reading struct {
	Start, End time.Time // by the reader's monotonic clock
	Err        error     // failure of the whole attempt; the fields below are then invalid
	Store      StoreID
	Hosts      []haven.HostID // whose records were read; nil for all
	Heartbeats []RawHeartbeat
	Own        Own
}

// Own is what the reader itself wrote before the reading started.
type Own struct {
	Boot        haven.BootID
	State       haven.StateID
	Incarnation haven.Incarnation
	Attempted   uint64    // the highest sequence that was tried; 0 when none
	Completed   uint64    // the highest sequence that the store confirmed; 0 when none
	Since       time.Time // the start of the write of Completed
}

type key struct {
	host   haven.HostID
	writer Writer
}

// heartbeatState is the Tracker's state for the heartbeat of one host and writer.
type heartbeatState struct {
	seen                bool // a valid record was read; the next field has the newest
	heartbeat           Heartbeat
	hasAdvanced         bool          // its sequence number was seen to change in this process run
	changedAt           time.Time     // of the read that last saw a new sequence number, or a run's first record
	lastReadAt          time.Time     // start of the last read that returned this record
	staleAtTimingChange bool          // it was stale when the timing changed, and has not changed since
	ageUnknown          bool          // see View.Undated
	readDelay           time.Duration // see View.Late
	readDuration        time.Duration // see View.Took
	gap                 time.Duration // see View.Gap
	silentSince         time.Time     // start of the period that View.Silent measures
	problem             error         // why the last good reading showed no valid record; nil when it did
	pastProcessRuns     []processRun  // process runs that ended
	advancingReason     string        // cached View.Why while it advances, which is read ten times a second

	previousBoot *previousBootRecord
	// otherBootRun is the superseded writer of another boot that was read last; see oldBootStillWrites.
	otherBootRun      processRun
	otherBootSequence uint64
}

// Tracker finds out from the readings of one store which heartbeats advance. It has no clock or I/O, and
// is not safe for concurrent use.
type Tracker struct {
	cfg      TrackerConfig
	store    StoreID
	tracks   map[key]*heartbeatState
	hosts    map[haven.HostID]bool // the configured hosts
	expected map[haven.HostID]bool // the configured hosts except the reader
	// hostsRead has the hosts whose records the last good reading was to show; nil for all.
	hostsRead []haven.HostID
	// names caches the sorted hosts of cfg and tracks that are read; nil if outdated.
	names []haven.HostID
	// latestChanges has the two expected hosts whose heartbeats advanced most recently, newest first. For any
	// subject, one of them is another host.
	latestChanges []lastChange
	// hasOwnerlessRecord is set if the last good reading had a damaged record of an unknown host. No host's record
	// is then known to be missing.
	hasOwnerlessRecord bool

	hasReading                 bool      // there was a good reading
	firstReadEnd               time.Time // of the first good one that Health.WatchedFor counts
	lastReadStart, lastReadEnd time.Time // of the last good one
	readsAreRegular            bool      // it began within maxGap of the one before
	err                        error     // of the last reading
	failingSince               time.Time // start of the first reading of those that failed since the last good one
	ownReadBack                haven.Tri
	ownReadBackProblem         string
}

// NewTracker returns a tracker that has read nothing.
func NewTracker(cfg TrackerConfig) *Tracker {
	t := &Tracker{cfg: cfg, tracks: make(map[key]*heartbeatState)}
	t.SetHosts(cfg.Hosts)
	return t
}

// lastChange is when a host's heartbeat was last seen to advance.
type lastChange struct {
	host haven.HostID
	at   time.Time
}

// SetHosts changes the hosts that are expected to write to this store. Leave out hosts that are known to
// be down, so that the reader's own heartbeat verifies the store when no other is left.
func (t *Tracker) SetHosts(hosts []haven.HostID) {
	t.cfg.Hosts, t.names = slices.Clone(hosts), nil
	t.hosts, t.expected = make(map[haven.HostID]bool, len(hosts)), make(map[haven.HostID]bool, len(hosts))
	for _, h := range hosts {
		t.hosts[h] = true
		if h != t.cfg.Self {
			t.expected[h] = true
		}
	}
	t.rebuildLatestChanges()
}

// rebuildLatestChanges rebuilds latest, the two expected hosts whose heartbeats advanced most recently.
func (t *Tracker) rebuildLatestChanges() {
	t.latestChanges = t.latestChanges[:0]
	for k, tr := range t.tracks {
		if tr.hasAdvanced && t.expected[k.host] {
			t.addLatest(lastChange{k.host, tr.changedAt})
		}
	}
}

// addLatest inserts a change into latest, if it is recent enough. A host's two heartbeats share one entry.
func (t *Tracker) addLatest(s lastChange) {
	if n := len(t.latestChanges); n == 2 && !s.at.After(t.latestChanges[1].at) {
		return
	}
	if i := slices.IndexFunc(t.latestChanges, func(l lastChange) bool { return l.host == s.host }); i >= 0 {
		if !s.at.After(t.latestChanges[i].at) {
			return
		}
		t.latestChanges = slices.Delete(t.latestChanges, i, i+1)
	}
	i := 0
	for i < len(t.latestChanges) && !s.at.After(t.latestChanges[i].at) {
		i++
	}
	t.latestChanges = slices.Insert(t.latestChanges, i, s)
	t.latestChanges = t.latestChanges[:min(2, len(t.latestChanges))]
}

// Step takes one reading. Readings come in order of time.
func (t *Tracker) Step(r Reading) {
	if r.Err != nil {
		if t.err == nil {
			t.failingSince = r.Start
		}
		t.err, t.ownReadBack, t.ownReadBackProblem = r.Err, haven.Unknown, ""
		return
	}
	if r.Store != t.store {
		t.store = r.Store
		t.hasReading = false
		clear(t.tracks)
		t.names = nil
		t.rebuildLatestChanges()
	}
	if !t.hasReading || r.Start.Sub(t.lastReadEnd) > t.cfg.StaleAfter {
		t.firstReadEnd = r.End
	}
	t.setHostsRead(r.Hosts)
	follows := t.hasReading && t.err == nil && r.Start.Sub(t.lastReadStart) <= t.cfg.maxGap()
	changed := t.applyRecords(r)
	t.hasReading, t.err, t.lastReadStart, t.lastReadEnd = true, nil, r.Start, r.End
	t.readsAreRegular = follows
	t.ownReadBack, t.ownReadBackProblem = t.checkOwn(r)
	t.rebuildLatestChanges()
	for k, tr := range t.tracks {
		if changed[k] || tr.problem != nil || !follows || !t.othersAdvance(k.host) {
			tr.silentSince = r.End
		}
	}
}

// setHostsRead forgets the hosts that are no longer read. Their writes go unseen, so tracking restarts when they
// are read again.
func (t *Tracker) setHostsRead(hosts []haven.HostID) {
	if (hosts == nil) == (t.hostsRead == nil) && slices.Equal(hosts, t.hostsRead) {
		return
	}
	t.hostsRead, t.names = hosts, nil
	for k := range t.tracks {
		if !t.readsHost(k.host) {
			delete(t.tracks, k)
		}
	}
}

// readsHost reports whether the records of a host are read.
func (t *Tracker) readsHost(host haven.HostID) bool {
	return t.hostsRead == nil || slices.Contains(t.hostsRead, host)
}

// applyRecords stores the records of a reading and returns which heartbeats showed something new.
func (t *Tracker) applyRecords(r Reading) map[key]bool {
	present, changed := make(map[key]bool, len(r.Heartbeats)), make(map[key]bool, len(r.Heartbeats))
	t.hasOwnerlessRecord = false
	for _, raw := range r.Heartbeats {
		if raw.Host == "" {
			t.hasOwnerlessRecord = true
			continue
		}
		k := key{raw.Host, raw.Writer}
		present[k] = true
		tr := t.tracks[k]
		if tr == nil {
			tr = &heartbeatState{}
			t.tracks[k], t.names = tr, nil
		}
		b, err := decodeAt(r.Store, raw, &tr.heartbeat)
		if err != nil {
			tr.problem = err
			continue
		}
		previous := tr.changedAt
		if tr.ageUnknown {
			previous = time.Time{} // That heartbeat may be of any age.
		}
		if tr.applyRecord(b, r.Start) {
			tr.gap = r.Start.Sub(previous)
			changed[k], tr.ageUnknown = true, tr.lastReadAt.IsZero() || r.Start.Sub(tr.lastReadAt) > t.cfg.StaleAfter
			tr.staleAtTimingChange = false
			tr.readDelay, tr.readDuration = t.cfg.lateBy(tr.lastReadAt, r.Start), r.End.Sub(r.Start)
		}
		if tr.problem == nil {
			tr.lastReadAt = r.Start
		}
	}
	for k, tr := range t.tracks {
		if present[k] {
			continue
		}
		tr.problem = errors.New(whyMissing)
		if !t.hosts[k.host] {
			delete(t.tracks, k)
			t.names = nil
		}
	}
	return changed
}

// applyRecord stores one valid record and reports whether it is new.
func (tr *heartbeatState) applyRecord(b Heartbeat, start time.Time) bool {
	tr.problem = nil
	if tr.seen && b.processRunID() == tr.heartbeat.processRunID() {
		switch cmp.Compare(b.Sequence, tr.heartbeat.Sequence) {
		case 0:
			return false
		case 1:
			tr.heartbeat, tr.hasAdvanced, tr.changedAt, tr.advancingReason = b, true, start, "sequence "+strconv.FormatUint(b.Sequence, 10)
			return true
		}
		tr.problem = fmt.Errorf("sequence %d after %d: %w", b.Sequence, tr.heartbeat.Sequence, ErrOlder)
		return false
	}
	if tr.seen {
		older := tr.superseded(b)
		if older && !tr.oldBootStillWrites(b, start) {
			tr.problem = fmt.Errorf("incarnation %d of boot %s: %w", b.Incarnation, b.Boot, ErrOlder)
			return false
		}
		if b.Boot != tr.heartbeat.Boot {
			tr.previousBoot, tr.otherBootRun = &previousBootRecord{tr.heartbeat, tr.changedAt, tr.ageUnknown}, processRun{}
		}
		tr.pastProcessRuns = append(tr.pastProcessRuns, tr.heartbeat.processRunID())
		if older {
			tr.pastProcessRuns = nil // They were not in the order of time.
		} else if len(tr.pastProcessRuns) > pastRuns {
			tr.pastProcessRuns = slices.Delete(tr.pastProcessRuns, 0, 1)
		}
	}
	// A new process run is a new baseline: its heartbeat must advance before it counts.
	tr.seen, tr.heartbeat, tr.hasAdvanced, tr.changedAt = true, b, false, start
	return true
}

// superseded reports whether a record of another process run is from an earlier one.
func (tr *heartbeatState) superseded(b Heartbeat) bool {
	if b.State == tr.heartbeat.State && b.Incarnation < tr.heartbeat.Incarnation {
		return true
	}
	return slices.ContainsFunc(tr.pastProcessRuns, func(p processRun) bool {
		return (p.boot == b.Boot && b.Boot != tr.heartbeat.Boot) || (p.state == b.State && b.State != tr.heartbeat.State)
	})
}

func (t *Tracker) checkOwn(r Reading) (haven.Tri, string) {
	if r.Own.Attempted == 0 {
		return haven.Unknown, ""
	}
	if r.Own.Completed == 0 || r.Start.Sub(r.Own.Since) > t.cfg.StaleAfter {
		return haven.No, whyUnwritten
	}
	i := slices.IndexFunc(r.Heartbeats, func(raw RawHeartbeat) bool { return raw.Host == t.cfg.Self && raw.Writer == t.cfg.Writer })
	if i < 0 {
		return haven.No, "own heartbeat was written but is missing"
	}
	b, err := decodeAt(r.Store, r.Heartbeats[i], &t.tracks[key{t.cfg.Self, t.cfg.Writer}].heartbeat)
	if err != nil {
		return haven.No, fmt.Sprintf("own heartbeat was written but cannot be read: %v", err)
	}
	if b.processRunID() != (processRun{r.Own.Boot, r.Own.State, r.Own.Incarnation}) {
		return haven.No, fmt.Sprintf("another writer uses this host's name: boot %s, incarnation %d", b.Boot, b.Incarnation)
	}
	// A write that was given up may still have landed.
	if b.Sequence < r.Own.Completed || b.Sequence > r.Own.Attempted {
		return haven.No, fmt.Sprintf("own heartbeat reads as %d after %d was written", b.Sequence, r.Own.Completed)
	}
	return haven.Yes, ""
}

// hasNoThirdHost reports whether only the reader and the subject are expected here. If so, the reader's own
// heartbeat verifies the store; otherwise those of the others do.
func (t *Tracker) hasNoThirdHost(subject haven.HostID) bool {
	return len(t.expected) == 0 || (len(t.expected) == 1 && t.expected[subject])
}

// hasAtMostOnePeer reports whether at most one other host is expected here.
func (t *Tracker) hasAtMostOnePeer() bool { return len(t.expected) <= 1 }

// verifiedUntil returns the start of the last reading in which the store was shown to work, by a heartbeat
// other than subject's (see hasNoThirdHost). The subject's silence counts only up to then.
func (t *Tracker) verifiedUntil(subject haven.HostID) (at time.Time, ok bool) {
	if t.hasNoThirdHost(subject) {
		if subject == t.cfg.Self {
			return time.Time{}, false
		}
		for _, w := range []Writer{WriterAgent, WriterHelper} {
			if tr := t.tracks[key{t.cfg.Self, w}]; tr != nil && tr.hasAdvanced && (!ok || tr.changedAt.After(at)) {
				at, ok = tr.changedAt, true
			}
		}
		return at, ok
	}
	for _, s := range t.latestChanges {
		if s.host != subject {
			return s.at, true
		}
	}
	return time.Time{}, false
}

// othersAdvance reports whether other hosts' heartbeats had advanced recently at the last read.
func (t *Tracker) othersAdvance(subject haven.HostID) bool {
	at, ok := t.verifiedUntil(subject)
	return ok && t.lastReadStart.Sub(at) <= t.cfg.maxGap()
}
