package storagebeat

import (
	"errors"
	"strings"
	"testing"
	"time"

	haven "github.com/haven-ha/haven"
)

// shelf is a store in a test: it holds records, and readings are taken of it.
type shelf struct {
	t          testing.TB
	id         StoreID
	now        time.Time
	heartbeats map[key]Heartbeat
	raw        map[key]RawHeartbeat // shown instead of the heartbeat
	own        Own
	tr         *Tracker
}

var testHosts = []haven.HostID{"a", "b", "c"}

func newShelf(t testing.TB, hosts ...haven.HostID) *shelf {
	if len(hosts) == 0 {
		hosts = testHosts
	}
	s := &shelf{
		t: t, id: testStore(1), now: time.Unix(1000, 0), heartbeats: map[key]Heartbeat{}, raw: map[key]RawHeartbeat{},
		tr: NewTracker(TrackerConfig{
			Self: "a", Writer: WriterAgent, Hosts: hosts, Interval: time.Second, StaleAfter: 4 * time.Second,
		}),
	}
	for _, h := range hosts {
		s.heartbeats[key{h, WriterAgent}] = Heartbeat{
			Host: h, Writer: WriterAgent, Boot: haven.BootID("boot-" + h), State: haven.StateID("state-" + h),
			Incarnation: 1, Sequence: 100, Interval: time.Second,
		}
	}
	s.own = Own{Boot: "boot-a", State: "state-a", Incarnation: 1}
	return s
}

// write makes hosts' agents write one heartbeat each.
func (s *shelf) write(hosts ...haven.HostID) {
	for _, h := range hosts {
		k := key{h, WriterAgent}
		b := s.heartbeats[k]
		b.Sequence++
		s.heartbeats[k] = b
		if h == "a" {
			s.own.Attempted, s.own.Completed, s.own.Since = b.Sequence, b.Sequence, s.now
		}
	}
}

func (s *shelf) edit(h haven.HostID, f func(*Heartbeat)) {
	b := s.heartbeats[key{h, WriterAgent}]
	f(&b)
	s.heartbeats[key{h, WriterAgent}] = b
}

func (s *shelf) reading() Reading {
	r := Reading{Start: s.now, End: s.now.Add(10 * time.Millisecond), Store: s.id, Own: s.own}
	for k, b := range s.heartbeats {
		if raw, ok := s.raw[k]; ok {
			r.Heartbeats = append(r.Heartbeats, raw)
			continue
		}
		if b.Store.IsZero() {
			b.Store = s.id
		}
		r.Heartbeats = append(r.Heartbeats, RawHeartbeat{Host: k.host, Writer: k.writer, Data: mustEncode(s.t, b)})
	}
	return r
}

// round is one interval in which the named hosts write, with a read at its end.
func (s *shelf) round(writers ...haven.HostID) {
	s.now = s.now.Add(time.Second)
	s.write(writers...)
	s.tr.Step(s.reading())
	s.now = s.now.Add(10 * time.Millisecond)
}

func (s *shelf) rounds(n int, writers ...haven.HostID) {
	for range n {
		s.round(writers...)
	}
}

func (s *shelf) fail(d time.Duration) {
	s.now = s.now.Add(d)
	s.tr.Step(Reading{Start: s.now, End: s.now, Err: errors.New("input/output error")})
}

func (s *shelf) of(h haven.HostID) View { return s.tr.Snapshot(s.now).Host(h).Agent }

func (s *shelf) want(h haven.HostID, moving haven.Tri, why string) {
	s.t.Helper()
	if v := s.of(h); v.Moving != moving || !strings.Contains(v.Why, why) {
		s.t.Errorf("%s: moving %s because %q; want %s because %q", h, v.Moving, v.Why, moving, why)
	}
}

func TestTrackerEvaluates(t *testing.T) {
	setB := func(s *shelf, f func(*Heartbeat)) { s.edit("b", f) }
	for _, tc := range []struct {
		name   string
		play   func(s *shelf)
		moving haven.Tri
		why    string
	}{
		{"never read", func(*shelf) {}, haven.Unknown, "not read yet"},
		{"the first read is only a baseline", func(s *shelf) { s.round("a", "b", "c") }, haven.Unknown, "unchanged since"},
		{"the second shows movement", func(s *shelf) { s.rounds(2, "a", "b", "c") }, haven.Yes, "sequence"},
		{"still for less than the stale time", func(s *shelf) { s.rounds(2, "a", "b", "c"); s.rounds(3, "a", "c") }, haven.Yes, ""},
		{"stale while another host's beat moves", func(s *shelf) { s.rounds(2, "a", "b", "c"); s.rounds(4, "a", "c") }, haven.No, "stopped for"},
		{"P6: everybody stopped at once", func(s *shelf) { s.rounds(2, "a", "b", "c"); s.rounds(20, "a") }, haven.Unknown, "all other hosts"},
		{"P6: the own beat does not vouch for the store", func(s *shelf) { s.rounds(2, "a", "b"); s.rounds(20, "a") }, haven.Unknown, "all other hosts"},
		{"P6: others came back a moment ago", func(s *shelf) {
			s.rounds(2, "a", "b", "c")
			s.rounds(10, "a")
			s.rounds(3, "a", "c")
		}, haven.Unknown, "for only"},
		{"others are back for the stale time", func(s *shelf) {
			s.rounds(2, "a", "b", "c")
			s.rounds(10, "a")
			s.rounds(5, "a", "c")
		}, haven.No, ""},
		{"P5: a still beat that was never seen to move", func(s *shelf) { s.rounds(30, "a", "c") }, haven.Unknown, "unchanged since"},
		{"stale, then moves again", func(s *shelf) {
			s.rounds(2, "a", "b", "c")
			s.rounds(8, "a", "c")
			s.round("a", "b", "c")
		}, haven.Yes, ""},
		{"P5: the read failed", func(s *shelf) { s.rounds(3, "a", "b", "c"); s.fail(time.Second) }, haven.Unknown, "input/output error"},
		{"P5: a stale beat, then the read failed", func(s *shelf) {
			s.rounds(2, "a", "b", "c")
			s.rounds(8, "a", "c")
			s.fail(time.Second)
		}, haven.Unknown, "cannot be read"},
		{"P5: no read for too long", func(s *shelf) { s.rounds(3, "a", "b", "c"); s.now = s.now.Add(3 * time.Second) }, haven.Unknown, "last read 3"},
		{"P5: one failed read starts the silence anew", func(s *shelf) {
			s.rounds(2, "a", "b", "c")
			s.rounds(3, "a", "c")
			s.fail(0)
			s.rounds(3, "a", "c")
		}, haven.Unknown, "for only 2"},
		{"P5: the reader itself stalled", func(s *shelf) {
			s.rounds(2, "a", "b", "c")
			s.now = s.now.Add(30 * time.Second)
			s.rounds(2, "a", "c")
		}, haven.Unknown, ""},
		{"P5: torn", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			s.raw[key{"b", WriterAgent}] = RawHeartbeat{Host: "b", Writer: WriterAgent, Data: append([]byte("HAVENBT\n"), make([]byte, RecordSize-8)...)}
			s.rounds(9, "a", "c")
		}, haven.Unknown, "torn"},
		{"P5: never written", func(s *shelf) {
			s.raw[key{"b", WriterAgent}] = RawHeartbeat{Host: "b", Writer: WriterAgent, Data: make([]byte, RecordSize)}
			s.rounds(9, "a", "c")
		}, haven.Unknown, "nothing was written"},
		{"P5: one record cannot be read", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			s.raw[key{"b", WriterAgent}] = RawHeartbeat{Host: "b", Writer: WriterAgent, Err: errors.New("permission denied")}
			s.rounds(9, "a", "c")
		}, haven.Unknown, "permission denied"},
		{"P5: the record is gone", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			delete(s.heartbeats, key{"b", WriterAgent})
			s.rounds(9, "a", "c")
		}, haven.Unknown, "no such record"},
		{"P5: of another store", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Store = testStore(9) })
			s.rounds(9, "a", "b", "c")
		}, haven.Unknown, "foreign"},
		{"P5: of another host", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Host = "z" })
			s.rounds(9, "a", "b", "c")
		}, haven.Unknown, "foreign"},
		{"P5: an earlier sequence is no movement", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Sequence = 50 })
			s.rounds(2, "a", "c")
		}, haven.Unknown, "older"},
		{"P5: an earlier incarnation that moves", func(s *shelf) {
			setB(s, func(b *Heartbeat) { b.Incarnation = 5 })
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Incarnation = 4 })
			s.rounds(9, "a", "b", "c")
		}, haven.Unknown, "older"},
		{"P2: an earlier boot that moves is still running", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Boot, b.Incarnation = "boot-b2", 2 })
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Boot, b.Incarnation = "boot-b", 3 })
			s.rounds(9, "a", "b", "c")
		}, haven.Yes, "sequence"},
		{"P5: an earlier data directory that moves", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.State = "state-b2" })
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.State = "state-b" })
			s.rounds(9, "a", "b", "c")
		}, haven.Unknown, "older"},
		{"after an older record the present one goes on", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Sequence -= 50 })
			s.round("a", "c")
			setB(s, func(b *Heartbeat) { b.Sequence += 60 })
			s.round("a", "b", "c")
		}, haven.Yes, ""},
		{"a new boot is a new baseline", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Boot, b.Incarnation, b.Sequence = "boot-b2", 2, 1 })
			s.round("a", "b", "c")
		}, haven.Unknown, "unchanged since"},
		{"a new boot that moves", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			setB(s, func(b *Heartbeat) { b.Boot, b.Incarnation, b.Sequence = "boot-b2", 2, 1 })
			s.rounds(2, "a", "b", "c")
		}, haven.Yes, ""},
		{"P5: another store is at the path now", func(s *shelf) {
			s.rounds(3, "a", "b", "c")
			s.id = testStore(2)
			s.round("a", "b", "c")
		}, haven.Unknown, "unchanged since"},
		{"a host that beats slowly is stale later", func(s *shelf) {
			setB(s, func(b *Heartbeat) { b.Interval = 3 * time.Second })
			s.rounds(2, "a", "b", "c")
			s.rounds(8, "a", "c")
		}, haven.Yes, ""},
		{"an unknown host does not vouch for the store", func(s *shelf) {
			s.heartbeats[key{"z", WriterAgent}] = Heartbeat{Host: "z", Writer: WriterAgent, Incarnation: 1, Sequence: 1}
			s.rounds(2, "a", "b", "c", "z")
			s.rounds(9, "a", "z")
		}, haven.Unknown, "all other hosts"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newShelf(t)
			tc.play(s)
			s.want("b", tc.moving, tc.why)
		})
	}
}

func TestPairNeedsItsOwnReadBack(t *testing.T) {
	t.Run("the own beat stands in for others", func(t *testing.T) {
		s := newShelf(t, "a", "b")
		s.rounds(2, "a", "b")
		s.rounds(4, "a")
		s.want("b", haven.No, "")
		h := s.tr.Snapshot(s.now).Health
		if !h.Alone || !h.Trusted() || h.Outage != "" {
			t.Errorf("health %+v", h)
		}
	})
	t.Run("P6: nobody writes at all", func(t *testing.T) {
		s := newShelf(t, "a", "b")
		s.rounds(2, "a", "b")
		s.rounds(9)
		s.want("b", haven.Unknown, "all other hosts")
		if h := s.tr.Snapshot(s.now).Health; h.Trusted() || h.Outage == "" {
			t.Errorf("health %+v", h)
		}
	})
	t.Run("hosts that are down for good are left out by name", func(t *testing.T) {
		s := newShelf(t)
		s.rounds(2, "a", "b")
		s.rounds(9, "a")
		s.want("b", haven.Unknown, "all other hosts")
		s.tr.SetHosts([]haven.HostID{"a", "b"})
		s.rounds(5, "a")
		s.want("b", haven.No, "")
	})
}

func TestHealth(t *testing.T) {
	s := newShelf(t)
	health := func() Health { return s.tr.Snapshot(s.now).Health }
	check := func(what string, readable, own haven.Tri, moving, stopped int, outage string) {
		t.Helper()
		h := health()
		if h.Readable != readable || h.OwnReadBack != own || h.OthersMoving != moving || h.OthersStopped != stopped ||
			(h.Outage == "") != (outage == "") || !strings.Contains(h.Outage, outage) {
			t.Errorf("%s: %+v", what, h)
		}
	}
	check("before all", haven.Unknown, haven.Unknown, 0, 0, "")
	s.rounds(3, "a", "b", "c")
	check("all is well", haven.Yes, haven.Yes, 2, 0, "")
	if !health().Trusted() {
		t.Error("a good observer is not trusted")
	}
	s.rounds(5, "a", "b")
	check("one stopped", haven.Yes, haven.Yes, 1, 1, "")
	s.rounds(5, "a")
	check("P6: all others stopped", haven.Yes, haven.Yes, 0, 2, "all other hosts have stopped")
	if health().Trusted() {
		t.Error("an observer that sees nobody move is trusted")
	}
	s.rounds(3, "a", "b", "c")
	s.fail(time.Second)
	check("one failed read", haven.No, haven.Unknown, 0, 0, "")
	s.fail(5 * time.Second)
	check("failed for long", haven.No, haven.Unknown, 0, 2, "cannot be read for 5 s")
	s.rounds(3, "a", "b", "c")
	s.now = s.now.Add(5 * time.Second)
	check("a read hangs", haven.Unknown, haven.Unknown, 0, 2, "no read completed")
}

func TestOwnReadBack(t *testing.T) {
	for _, tc := range []struct {
		name string
		do   func(s *shelf)
		want haven.Tri
		why  string
	}{
		{"as written", func(*shelf) {}, haven.Yes, ""},
		{"a given up write landed", func(s *shelf) {
			s.edit("a", func(b *Heartbeat) { b.Sequence++ })
			s.own.Attempted++
		}, haven.Yes, ""},
		{"a given up write did not land", func(s *shelf) { s.own.Attempted++ }, haven.Yes, ""},
		{"an earlier beat", func(s *shelf) { s.own.Attempted++; s.own.Completed++ }, haven.No, "reads as"},
		{"a later beat than any tried", func(s *shelf) { s.edit("a", func(b *Heartbeat) { b.Sequence++ }) }, haven.No, "reads as"},
		{"somebody else under this name", func(s *shelf) { s.edit("a", func(b *Heartbeat) { b.Boot = "other" }) }, haven.No, "another writer"},
		{"not there", func(s *shelf) { delete(s.heartbeats, key{"a", WriterAgent}) }, haven.No, "is missing"},
		{"damaged", func(s *shelf) {
			s.raw[key{"a", WriterAgent}] = RawHeartbeat{Host: "a", Writer: WriterAgent, Data: make([]byte, RecordSize)}
		}, haven.No, "cannot be read"},
		{"no write completed", func(s *shelf) { s.own.Completed = 0 }, haven.No, "do not complete"},
		{"none completed for long", func(s *shelf) { s.own.Since = s.now.Add(-5 * time.Second) }, haven.No, "do not complete"},
		{"nothing was tried", func(s *shelf) { s.own.Attempted = 0 }, haven.Unknown, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newShelf(t)
			s.rounds(3, "a", "b", "c")
			tc.do(s)
			s.round("b", "c")
			if h := s.tr.Snapshot(s.now).Health; h.OwnReadBack != tc.want || !strings.Contains(h.Problem, tc.why) {
				t.Errorf("own read back %s because %q, want %s because %q", h.OwnReadBack, h.Problem, tc.want, tc.why)
			}
		})
	}
}

func TestSilenceAndAge(t *testing.T) {
	s := newShelf(t)
	s.rounds(3, "a", "b", "c")
	s.round("a", "c")
	v := s.of("b")
	// Read at 3.02 s to 3.03 s showed it, read at 4.03 s did not, now is 4.04 s.
	if v.Age != 1020*time.Millisecond || v.Silent != time.Second {
		t.Fatalf("age %s, silent %s", v.Age, v.Silent)
	}
	s.now = s.now.Add(2 * time.Second)
	if v := s.of("b"); v.Silent != time.Second || v.Age != 3020*time.Millisecond {
		t.Errorf("without a read, age %s grows and silence %s does not", v.Age, v.Silent)
	}
	s.now = s.now.Add(2 * time.Second)
	if v := s.of("b"); v.Lively || v.Silent != 0 {
		t.Error("silence is claimed without a recent read")
	}
}

func TestFinalHeartbeatAndEvidence(t *testing.T) {
	s := newShelf(t)
	s.rounds(3, "a", "b", "c")
	s.edit("b", func(b *Heartbeat) { b.Left = haven.LeaveShutdown })
	s.edit("c", func(b *Heartbeat) { b.Isolated = true })
	s.round("a", "b", "c")
	s.rounds(9, "a", "c")
	snap := s.tr.Snapshot(s.now)
	snap.Store = "nfs1"
	if v := snap.Host("b").Agent; v.Left != haven.LeaveShutdown || v.Moving != haven.No {
		t.Errorf("left %q, moving %s", v.Left, v.Moving)
	}
	if snap.Health.OthersStopped != 0 {
		t.Error("a host that said farewell counts as stopped")
	}
	got := map[haven.EvidenceKind]map[haven.HostID]haven.Tri{}
	for _, e := range snap.Evidence("a") {
		if e.Observer != "a" || e.Store != "nfs1" || e.Subject == "a" {
			t.Errorf("evidence %s", e)
		}
		if got[e.Kind] == nil {
			got[e.Kind] = map[haven.HostID]haven.Tri{}
		}
		got[e.Kind][e.Subject] = e.Value
	}
	for _, tc := range []struct {
		kind haven.EvidenceKind
		b, c haven.Tri
	}{
		{haven.EvidenceAgentHeartbeat, haven.No, haven.Yes},
		{haven.EvidenceHelperHeartbeat, haven.Unknown, haven.Unknown},
		{haven.EvidenceLeft, haven.Yes, haven.No},
		{haven.EvidenceIsolated, haven.Unknown, haven.Yes},
	} {
		if got[tc.kind]["b"] != tc.b || got[tc.kind]["c"] != tc.c {
			t.Errorf("%s: b %s, c %s", tc.kind, got[tc.kind]["b"], got[tc.kind]["c"])
		}
	}
}

func TestTrackerForgetsUnknownHostsAndOldRuns(t *testing.T) {
	s := newShelf(t)
	for i := range 100 {
		s.edit("b", func(b *Heartbeat) { b.Incarnation++ })
		k := key{haven.HostID("x" + string(rune('a'+i%26))), WriterAgent}
		s.heartbeats[k] = Heartbeat{Host: k.host, Writer: WriterAgent, Sequence: 1}
		s.round("a", "b", "c")
		delete(s.heartbeats, k)
	}
	s.round("a", "b", "c")
	if n := len(s.tr.tracks); n != 3 {
		t.Errorf("%d beats are remembered, want 3", n)
	}
	if n := len(s.tr.tracks[key{"b", WriterAgent}].pastProcessRuns); n != pastRuns {
		t.Errorf("%d past lives, want %d", n, pastRuns)
	}
}

// P5: a reader that never saw a host's record does not call it missing while a
// damaged record is there that may be that one.
func TestTrackerNamelessRecordMayBeAnybodys(t *testing.T) {
	tr := NewTracker(TrackerConfig{Self: "a", Writer: WriterAgent, Hosts: []haven.HostID{"a", "b"}, Interval: time.Second, StaleAfter: 4 * time.Second})
	at := time.Now()
	look := func(heartbeats ...RawHeartbeat) View {
		at = at.Add(time.Second)
		tr.Step(Reading{Start: at, End: at, Store: testStore(1), Heartbeats: heartbeats})
		return tr.Snapshot(at).Host("b").Agent
	}
	if v := look(); !v.Missing || v.Moving != haven.Unknown {
		t.Errorf("nothing there: %+v", v)
	}
	if v := look(RawHeartbeat{Err: ErrTorn}); v.Missing || v.Moving != haven.Unknown || v.Why != whyOwnerlessRecord {
		t.Errorf("something nameless there: %+v", v)
	}
	if v := look(); !v.Missing {
		t.Errorf("nothing there again: %+v", v)
	}
}

// TestUndated guards P5: what changed while the reader did not see it counts as new, and is
// marked as of any age until the next change.
func TestUndated(t *testing.T) {
	for name, unreadable := range map[string]func(*shelf){
		"reads fail":   func(s *shelf) { s.fail(10 * time.Second) },
		"none is made": func(s *shelf) { s.now = s.now.Add(10 * time.Second) },
		"it is torn": func(s *shelf) {
			s.raw[key{"b", WriterAgent}] = RawHeartbeat{Host: "b", Writer: WriterAgent, Data: []byte("torn")}
			s.rounds(10, "a", "c")
			clear(s.raw)
		},
	} {
		s := newShelf(t)
		want := func(when string, moving haven.Tri, undated bool) {
			if v := s.of("b"); v.Moving != moving || v.Undated != undated {
				t.Errorf("%s, %s: moving %s, undated %t", name, when, v.Moving, v.Undated)
			}
			var late time.Duration
			if undated && moving == haven.Yes {
				late = 10 * time.Second
			}
			if v := s.of("b"); v.Late.Round(time.Second) != late {
				t.Errorf("%s, %s: late by %s, want %s", name, when, v.Late, late)
			}
		}
		s.round("a", "b", "c")
		want("at first", haven.Unknown, true)
		s.round("a", "b", "c")
		want("before", haven.Yes, false)
		s.write("b")
		unreadable(s)
		s.rounds(3, "a", "c")
		want("afterwards", haven.Yes, true)
		s.rounds(5, "a", "c")
		s.round("a", "b", "c")
		want("at the next beat", haven.Yes, false)
	}
}

func TestGapIsTheTimeSinceThePreviousHeartbeat(t *testing.T) {
	s := newShelf(t)
	s.rounds(2, "a", "b", "c")
	if got := s.of("b").Gap; got < time.Hour {
		t.Errorf("gap of %s after the first heartbeat read, whose age is unknown", got)
	}
	s.rounds(1, "a", "b", "c")
	steady := s.of("b").Gap
	s.rounds(8, "a", "c")
	s.rounds(1, "a", "b", "c")
	if got := s.of("b").Gap; steady <= 0 || got != 9*steady {
		t.Errorf("gap of %s after eight missed heartbeats, and of %s without", got, steady)
	}
}

// The watchdog's countdown starts at the end of the read that first showed a record (P2).
func TestTookIsThatOfTheFirstRead(t *testing.T) {
	s := newShelf(t)
	s.rounds(2, "a", "b", "c")
	s.write("b")
	slow := s.reading()
	s.now = s.now.Add(1500 * time.Millisecond)
	slow.End = s.now
	s.tr.Step(slow)
	s.rounds(2, "a", "c")
	if v := s.of("b"); !s.now.Add(v.Took - v.Age).Equal(slow.End) {
		t.Errorf("age %s, took %s; the read ended %s ago", v.Age, v.Took, s.now.Sub(slow.End))
	}
}

func TestWatchOfAReplacedStoreBeginsAgain(t *testing.T) {
	s := newShelf(t)
	s.rounds(6, testHosts...)
	if got := s.tr.Snapshot(s.now).Health.WatchedFor; got < 5*time.Second {
		t.Errorf("after six reads the store was watched for %s, want at least 5s", got)
	}
	s.id = testStore(2)
	s.rounds(2, testHosts...)
	if got := s.tr.Snapshot(s.now).Health.WatchedFor; got != time.Second {
		t.Errorf("after two reads the new store was watched for %s, want 1s", got)
	}
	s.fail(time.Minute)
	s.round(testHosts...)
	if got := s.tr.Snapshot(s.now).Health.WatchedFor; got != 0 {
		t.Errorf("after a minute without a read the store was watched for %s, want 0s", got)
	}
}
