package storagebeat

import (
	"fmt"
	"slices"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Snapshot judges all beats as of now. It changes nothing, so it may be asked
// at any time, also while a read hangs: what was read only gets older.
func (t *Tracker) Snapshot(now time.Time) Snapshot { return t.snapshot(now, nil) }

// snapshot writes over views, where they are enough.
func (t *Tracker) snapshot(now time.Time, views []HostView) Snapshot {
	var s Snapshot
	names, blind := t.all(), t.current(now)
	s.Hosts = append(views[:0], make([]HostView, len(names))...)
	for i, h := range names {
		s.Hosts[i].Host = h
		t.view(now, blind, key{h, WriterAgent}, &s.Hosts[i].Agent)
		t.view(now, blind, key{h, WriterHelper}, &s.Hosts[i].Helper)
	}
	s.Health = t.health(now, blind, s.Hosts)
	return s
}

// all returns the hosts that are configured or were found, and are read, sorted.
func (t *Tracker) all() []haven.HostID {
	if t.names == nil {
		t.names = make([]haven.HostID, 0, len(t.cfg.Hosts)+len(t.tracks))
		t.names = append(t.names, t.cfg.Hosts...)
		for k := range t.tracks {
			t.names = append(t.names, k.host)
		}
		slices.Sort(t.names)
		t.names = slices.DeleteFunc(slices.Compact(t.names), func(h haven.HostID) bool { return !t.reads(h) })
	}
	return t.names
}

// current says why nothing can be judged now; it is empty when the last
// reading was good and is not too old.
func (t *Tracker) current(now time.Time) string {
	switch {
	case t.err != nil:
		return fmt.Sprintf("store cannot be read: %v", t.err)
	case !t.good:
		return "store was not read yet"
	case now.Sub(t.start) > t.cfg.maxGap():
		return fmt.Sprintf("store was last read %s ago", plain.Duration(now.Sub(t.start)))
	}
	return ""
}

// view fills in one beat as it is now; blind is what current says.
func (t *Tracker) view(now time.Time, blind string, k key, v *View) {
	tr := t.tracks[k]
	if tr == nil {
		switch {
		case blind != "":
			v.Why = blind
		case t.nameless:
			v.Why = whyNameless
		default:
			v.Why, v.Missing, v.Lively = whyMissing, true, t.lively(k.host)
		}
		return
	}
	v.Seen, v.Beat, v.Undated, v.Late, v.Took = tr.seen, tr.beat, tr.undated, tr.late, tr.took
	if tr.seen {
		v.Age = now.Sub(tr.start)
	}
	if tr.former != nil {
		v.former, v.formerAge = tr.former, now.Sub(tr.former.read)
	}
	if blind != "" {
		v.Why = blind
		return
	}
	v.Lively = t.lively(k.host)
	if tr.problem != nil {
		v.Why = tr.problem.Error()
		return
	}
	v.Left, v.Whole = tr.beat.Left, tr.seen
	if until, ok := t.liveUntil(k.host); ok && v.Lively {
		v.Silent = max(0, until.Sub(tr.quiet))
	}
	v.Moving, v.Why = t.judge(v, tr)
	v.Still = !tr.moved && tr.seen && t.silentFor(v)
}

// judge decides on a valid record in a current reading. Silence is certain
// from the end of one read to the start of another, so it falls short of the time
// that passed by the length of a read; a quarter of an interval is forgiven, or
// each stale time would cost one read more.
func (t *Tracker) judge(v *View, tr *track) (haven.Tri, string) {
	switch {
	case !tr.moved:
		return haven.Unknown, "unchanged since it was first read"
	case v.Age < t.stale(v) && !tr.lapsed:
		return haven.Yes, tr.moving
	case t.silentFor(v):
		return haven.No, whyStill(v.Silent)
	case !v.Lively:
		return haven.Unknown, "stopped, as have those of all other hosts"
	}
	return haven.Unknown, fmt.Sprintf("stopped, but other hosts' heartbeats were seen for only %s of that time", plain.Duration(v.Silent))
}

// stale is how long a beat stands still that nobody writes any more.
func (t *Tracker) stale(v *View) time.Duration {
	return max(t.cfg.StaleAfter, 3*min(v.Beat.Interval, time.Hour))
}

// silentFor says whether a beat stood still for so long while others moved.
func (t *Tracker) silentFor(v *View) bool {
	stale := t.stale(v)
	return v.Age >= stale && v.Silent >= stale-t.cfg.Interval/4
}

func (t *Tracker) health(now time.Time, blind string, hosts []HostView) Health {
	h := Health{ID: t.store, OwnReadBack: t.own, Problem: t.ownWhy, Alone: t.pair()}
	if t.good {
		h.ReadAge, h.ReadLatency = now.Sub(t.start), t.end.Sub(t.start)
	}
	switch {
	case blind == "":
		h.Readable = haven.Yes
	case t.err != nil:
		h.Readable = haven.No
	}
	if blind != "" {
		h.OwnReadBack, h.Problem = haven.Unknown, blind
	}
	for i := range hosts {
		hv := &hosts[i]
		if !t.expected[hv.Host] {
			continue
		}
		switch {
		case hv.Agent.Moving == haven.Yes || hv.Helper.Moving == haven.Yes:
			h.OthersMoving++
		case t.stopped(now, hv.Host):
			h.OthersStopped++
		}
	}
	h.Outage = t.outage(now, h)
	return h
}

// stopped says whether a host's beats moved once, do so no more, and that
// without a farewell.
func (t *Tracker) stopped(now time.Time, host haven.HostID) bool {
	stopped := false
	for _, w := range []Writer{WriterAgent, WriterHelper} {
		tr := t.tracks[key{host, w}]
		if tr == nil || !tr.moved || tr.beat.Left != haven.LeaveNone {
			continue
		}
		if now.Sub(tr.start) < t.cfg.StaleAfter {
			return false
		}
		stopped = true
	}
	return stopped
}

func (t *Tracker) outage(now time.Time, h Health) string {
	switch {
	case t.err != nil && now.Sub(t.failing) >= t.cfg.StaleAfter:
		return fmt.Sprintf("cannot be read for %s: %v", plain.Duration(now.Sub(t.failing)), t.err)
	case t.err == nil && t.good && now.Sub(t.start) >= t.cfg.StaleAfter:
		return fmt.Sprintf("no read completed for %s", plain.Duration(now.Sub(t.start)))
	case h.OthersMoving == 0 && h.OthersStopped > 0 && (!h.Alone || h.OwnReadBack != haven.Yes):
		return "the heartbeats of all other hosts have stopped"
	}
	return ""
}
