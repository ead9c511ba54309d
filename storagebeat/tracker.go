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
	Beats      []RawBeat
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

// track is the Tracker's state for the heartbeat of one host and writer.
type track struct {
	seen    bool // a valid record was read; the next field has the newest
	beat    Beat
	moved   bool          // its sequence number was seen to change in this process run
	start   time.Time     // of the read that last saw a new sequence number, or a run's first record
	shown   time.Time     // start of the last read that returned this record
	lapsed  bool          // it was stale when the timing changed, and has not changed since
	undated bool          // see View.Undated
	late    time.Duration // see View.Late
	took    time.Duration // see View.Took
	quiet   time.Time     // start of the period that View.Silent measures
	problem error         // why the last good reading showed no valid record; nil when it did
	past    []processRun  // process runs that ended
	moving  string        // cached View.Why while it advances, which is read ten times a second

	former *formerRecord
	// rival is the superseded writer of another boot that was read last; see resumes.
	rival         processRun
	rivalSequence uint64
}

// Tracker finds out from the readings of one store which heartbeats advance. It has no clock or I/O, and
// is not safe for concurrent use.
type Tracker struct {
	cfg      TrackerConfig
	store    StoreID
	tracks   map[key]*track
	hosts    map[haven.HostID]bool // the configured hosts
	expected map[haven.HostID]bool // the configured hosts except the reader
	// read has the hosts whose records the last good reading was to show; nil for all.
	read []haven.HostID
	// names caches the sorted hosts of cfg and tracks that are read; nil if outdated.
	names []haven.HostID
	// latest has the two expected hosts whose heartbeats advanced most recently, newest first. For any
	// subject, one of them is another host.
	latest []lastChange
	// nameless is set if the last good reading had a damaged record of an unknown host. No host's record
	// is then known to be missing.
	nameless bool

	good       bool      // there was a good reading
	start, end time.Time // of the last good one
	steady     bool      // it began within maxGap of the one before
	err        error     // of the last reading
	failing    time.Time // start of the first reading of those that failed since the last good one
	own        haven.Tri
	ownWhy     string
}

// NewTracker returns a tracker that has read nothing.
func NewTracker(cfg TrackerConfig) *Tracker {
	t := &Tracker{cfg: cfg, tracks: make(map[key]*track)}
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
	t.rank()
}

// rank rebuilds latest, the two expected hosts whose heartbeats advanced most recently.
func (t *Tracker) rank() {
	t.latest = t.latest[:0]
	for k, tr := range t.tracks {
		if tr.moved && t.expected[k.host] {
			t.addLatest(lastChange{k.host, tr.start})
		}
	}
}

// addLatest inserts a change into latest, if it is recent enough. A host's two heartbeats share one entry.
func (t *Tracker) addLatest(s lastChange) {
	if n := len(t.latest); n == 2 && !s.at.After(t.latest[1].at) {
		return
	}
	if i := slices.IndexFunc(t.latest, func(l lastChange) bool { return l.host == s.host }); i >= 0 {
		if !s.at.After(t.latest[i].at) {
			return
		}
		t.latest = slices.Delete(t.latest, i, i+1)
	}
	i := 0
	for i < len(t.latest) && !s.at.After(t.latest[i].at) {
		i++
	}
	t.latest = slices.Insert(t.latest, i, s)
	t.latest = t.latest[:min(2, len(t.latest))]
}

// Step takes one reading. Readings come in order of time.
func (t *Tracker) Step(r Reading) {
	if r.Err != nil {
		if t.err == nil {
			t.failing = r.Start
		}
		t.err, t.own, t.ownWhy = r.Err, haven.Unknown, ""
		return
	}
	if r.Store != t.store {
		t.store = r.Store
		t.good = false
		clear(t.tracks)
		t.names = nil
		t.rank()
	}
	t.focus(r.Hosts)
	follows := t.good && t.err == nil && r.Start.Sub(t.start) <= t.cfg.maxGap()
	changed := t.take(r)
	t.good, t.err, t.start, t.end = true, nil, r.Start, r.End
	t.steady = follows
	t.own, t.ownWhy = t.checkOwn(r)
	t.rank()
	for k, tr := range t.tracks {
		if changed[k] || tr.problem != nil || !follows || !t.othersAdvance(k.host) {
			tr.quiet = r.End
		}
	}
}

// focus forgets the hosts that are no longer read. Their writes go unseen, so tracking restarts when they
// are read again.
func (t *Tracker) focus(hosts []haven.HostID) {
	if (hosts == nil) == (t.read == nil) && slices.Equal(hosts, t.read) {
		return
	}
	t.read, t.names = hosts, nil
	for k := range t.tracks {
		if !t.reads(k.host) {
			delete(t.tracks, k)
		}
	}
}

// reads reports whether the records of a host are read.
func (t *Tracker) reads(host haven.HostID) bool {
	return t.read == nil || slices.Contains(t.read, host)
}

// take stores the records of a reading and returns which heartbeats showed something new.
func (t *Tracker) take(r Reading) map[key]bool {
	present, changed := make(map[key]bool, len(r.Beats)), make(map[key]bool, len(r.Beats))
	t.nameless = false
	for _, raw := range r.Beats {
		if raw.Host == "" {
			t.nameless = true
			continue
		}
		k := key{raw.Host, raw.Writer}
		present[k] = true
		tr := t.tracks[k]
		if tr == nil {
			tr = &track{}
			t.tracks[k], t.names = tr, nil
		}
		b, err := decodeAt(r.Store, raw, &tr.beat)
		if err != nil {
			tr.problem = err
			continue
		}
		if tr.take(b, r.Start) {
			changed[k], tr.undated = true, tr.shown.IsZero() || r.Start.Sub(tr.shown) > t.cfg.StaleAfter
			tr.lapsed = false
			tr.late, tr.took = t.cfg.lateBy(tr.shown, r.Start), r.End.Sub(r.Start)
		}
		if tr.problem == nil {
			tr.shown = r.Start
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

// take stores one valid record and reports whether it is new.
func (tr *track) take(b Beat, start time.Time) bool {
	tr.problem = nil
	if tr.seen && b.run() == tr.beat.run() {
		switch cmp.Compare(b.Sequence, tr.beat.Sequence) {
		case 0:
			return false
		case 1:
			tr.beat, tr.moved, tr.start, tr.moving = b, true, start, "sequence "+strconv.FormatUint(b.Sequence, 10)
			return true
		}
		tr.problem = fmt.Errorf("sequence %d after %d: %w", b.Sequence, tr.beat.Sequence, ErrOlder)
		return false
	}
	if tr.seen {
		older := tr.superseded(b)
		if older && !tr.resumes(b, start) {
			tr.problem = fmt.Errorf("incarnation %d of boot %s: %w", b.Incarnation, b.Boot, ErrOlder)
			return false
		}
		if b.Boot != tr.beat.Boot {
			tr.former, tr.rival = &formerRecord{tr.beat, tr.start, tr.undated}, processRun{}
		}
		tr.past = append(tr.past, tr.beat.run())
		if older {
			tr.past = nil // They were not in the order of time.
		} else if len(tr.past) > pastRuns {
			tr.past = slices.Delete(tr.past, 0, 1)
		}
	}
	// A new process run is a new baseline: its heartbeat must advance before it counts.
	tr.seen, tr.beat, tr.moved, tr.start = true, b, false, start
	return true
}

// superseded reports whether a record of another process run is from an earlier one.
func (tr *track) superseded(b Beat) bool {
	if b.State == tr.beat.State && b.Incarnation < tr.beat.Incarnation {
		return true
	}
	return slices.ContainsFunc(tr.past, func(p processRun) bool {
		return p.boot == b.Boot && b.Boot != tr.beat.Boot || p.state == b.State && b.State != tr.beat.State
	})
}

func (t *Tracker) checkOwn(r Reading) (haven.Tri, string) {
	if r.Own.Attempted == 0 {
		return haven.Unknown, ""
	}
	if r.Own.Completed == 0 || r.Start.Sub(r.Own.Since) > t.cfg.StaleAfter {
		return haven.No, whyUnwritten
	}
	i := slices.IndexFunc(r.Beats, func(raw RawBeat) bool { return raw.Host == t.cfg.Self && raw.Writer == t.cfg.Writer })
	if i < 0 {
		return haven.No, "own heartbeat was written but is missing"
	}
	b, err := decodeAt(r.Store, r.Beats[i], &t.tracks[key{t.cfg.Self, t.cfg.Writer}].beat)
	if err != nil {
		return haven.No, fmt.Sprintf("own heartbeat was written but cannot be read: %v", err)
	}
	if b.run() != (processRun{r.Own.Boot, r.Own.State, r.Own.Incarnation}) {
		return haven.No, fmt.Sprintf("another writer uses this host's name: boot %s, incarnation %d", b.Boot, b.Incarnation)
	}
	// A write that was given up may still have landed.
	if b.Sequence < r.Own.Completed || b.Sequence > r.Own.Attempted {
		return haven.No, fmt.Sprintf("own heartbeat reads as %d after %d was written", b.Sequence, r.Own.Completed)
	}
	return haven.Yes, ""
}

// alone reports whether only the reader and the subject are expected here. If so, the reader's own
// heartbeat verifies the store; otherwise those of the others do.
func (t *Tracker) alone(subject haven.HostID) bool {
	return len(t.expected) == 0 || len(t.expected) == 1 && t.expected[subject]
}

// pair reports whether at most one other host is expected here.
func (t *Tracker) pair() bool { return len(t.expected) <= 1 }

// verifiedUntil returns the start of the last reading in which the store was shown to work, by a heartbeat
// other than subject's (see alone). The subject's silence counts only up to then.
func (t *Tracker) verifiedUntil(subject haven.HostID) (at time.Time, ok bool) {
	if t.alone(subject) {
		if subject == t.cfg.Self {
			return time.Time{}, false
		}
		for _, w := range []Writer{WriterAgent, WriterHelper} {
			if tr := t.tracks[key{t.cfg.Self, w}]; tr != nil && tr.moved && (!ok || tr.start.After(at)) {
				at, ok = tr.start, true
			}
		}
		return at, ok
	}
	for _, s := range t.latest {
		if s.host != subject {
			return s.at, true
		}
	}
	return time.Time{}, false
}

// othersAdvance reports whether other hosts' heartbeats had advanced recently at the last read.
func (t *Tracker) othersAdvance(subject haven.HostID) bool {
	at, ok := t.verifiedUntil(subject)
	return ok && t.start.Sub(at) <= t.cfg.maxGap()
}
