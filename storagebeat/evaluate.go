package storagebeat

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Snapshot evaluates all heartbeats as of now. It changes nothing, so it may be called while a read hangs;
// the readings then only age.
func (t *Tracker) Snapshot(now time.Time) Snapshot { return t.snapshot(now, nil) }

// snapshot reuses the memory of views if that is large enough.
func (t *Tracker) snapshot(now time.Time, views []HostView) Snapshot {
	var s Snapshot
	names, unreadable := t.snapshotHosts(), t.whyUnreadable(now)
	s.Hosts = append(views[:0], make([]HostView, len(names))...)
	for i, h := range names {
		s.Hosts[i].Host = h
		t.fillView(now, unreadable, key{h, WriterAgent}, &s.Hosts[i].Agent)
		t.fillView(now, unreadable, key{h, WriterHelper}, &s.Hosts[i].Helper)
	}
	s.Health = t.health(now, unreadable, s.Hosts)
	return s
}

// snapshotHosts returns the sorted hosts of a snapshot: those that are configured or have a record,
// except hosts whose records are currently not read.
func (t *Tracker) snapshotHosts() []haven.HostID {
	if t.names == nil {
		t.names = make([]haven.HostID, 0, len(t.cfg.Hosts)+len(t.tracks))
		t.names = append(t.names, t.cfg.Hosts...)
		for k := range t.tracks {
			t.names = append(t.names, k.host)
		}
		slices.Sort(t.names)
		t.names = slices.DeleteFunc(slices.Compact(t.names), func(h haven.HostID) bool { return !t.readsHost(h) })
	}
	return t.names
}

// whyUnreadable returns why nothing can be evaluated now, or "" if the last reading is good and recent.
func (t *Tracker) whyUnreadable(now time.Time) string {
	switch {
	case t.err != nil:
		return fmt.Sprintf("store cannot be read: %v", t.err)
	case !t.hasReading:
		return "store was not read yet"
	case now.Sub(t.lastReadStart) > t.validFor():
		return fmt.Sprintf("store was last read %s ago", plain.Duration(now.Sub(t.lastReadStart)))
	}
	return ""
}

// validFor returns how long the last reading may be used, counted from its start. If reads
// are slow but regular, it adds the duration of one read. Otherwise a slow store would count
// as unreadable while each read is in progress.
func (t *Tracker) validFor() time.Duration {
	if took := t.lastReadEnd.Sub(t.lastReadStart); t.readsAreRegular && took > t.cfg.Interval/4 {
		return min(t.cfg.maxGap()+took, t.cfg.StaleAfter)
	}
	return t.cfg.maxGap()
}

// fillView fills v with the current state of one heartbeat. unreadable is why the store cannot
// be evaluated now, or "".
func (t *Tracker) fillView(now time.Time, unreadable string, k key, v *View) {
	tr := t.tracks[k]
	if tr == nil {
		switch {
		case unreadable != "":
			v.Why = unreadable
		case t.hasOwnerlessRecord:
			v.Why = whyOwnerlessRecord
		default:
			v.Why, v.Missing, v.Lively = whyMissing, true, t.othersAdvance(k.host)
		}
		return
	}
	v.Seen, v.Heartbeat, v.Undated, v.Late, v.Took = tr.seen, tr.heartbeat, tr.ageUnknown, tr.readDelay, tr.readDuration
	if tr.seen {
		v.Age, v.Gap = now.Sub(tr.changedAt), tr.gap
	}
	if tr.previousBoot != nil {
		v.previousBoot, v.previousBootAge = tr.previousBoot, now.Sub(tr.previousBoot.firstReadAt)
	}
	if unreadable != "" {
		v.Why = unreadable
		return
	}
	v.Lively = t.othersAdvance(k.host)
	if tr.problem != nil {
		v.Why = tr.problem.Error()
		return
	}
	v.Left, v.Whole = tr.heartbeat.Left, tr.seen
	if until, ok := t.verifiedUntil(k.host); ok && v.Lively {
		v.Silent = max(0, until.Sub(tr.silentSince))
	}
	v.Moving, v.Why = t.evaluate(v, tr)
	v.Still = !tr.hasAdvanced && tr.seen && t.silentForStaleTime(v)
}

// evaluate decides whether a valid, recently read heartbeat advances. Silence is certain only from the end
// of one read to the start of another, so it is one read shorter than the elapsed time. A quarter of an
// interval is tolerated, or every stale verdict would need one more read.
func (t *Tracker) evaluate(v *View, tr *heartbeatState) (haven.Tri, string) {
	switch {
	case !tr.hasAdvanced:
		return haven.Unknown, "unchanged since it was first read"
	case v.Age < t.staleTime(v) && !tr.staleAtTimingChange:
		return haven.Yes, tr.advancingReason
	case t.silentForStaleTime(v):
		return haven.No, whyStopped(v.Silent)
	case !v.Lively:
		return haven.Unknown, "stopped, as have those of all other hosts"
	}
	return haven.Unknown, fmt.Sprintf("stopped, but other hosts' heartbeats were seen for only %s of that time", plain.Duration(v.Silent))
}

// staleTime returns how long a heartbeat must be unchanged to be stale.
func (t *Tracker) staleTime(v *View) time.Duration {
	return max(t.cfg.StaleAfter, 3*min(v.Heartbeat.Interval, time.Hour))
}

// silentForStaleTime reports whether a heartbeat was unchanged for the stale time while others advanced.
func (t *Tracker) silentForStaleTime(v *View) bool {
	stale := t.staleTime(v)
	return v.Age >= stale && v.Silent >= stale-t.cfg.Interval/4
}

func (t *Tracker) health(now time.Time, unreadable string, hosts []HostView) Health {
	h := Health{ID: t.store, OwnReadBack: t.ownReadBack, Problem: t.ownReadBackProblem, Alone: t.hasAtMostOnePeer()}
	if t.hasReading {
		h.ReadAge, h.ReadLatency = now.Sub(t.lastReadStart), t.lastReadEnd.Sub(t.lastReadStart)
		h.WatchedFor = max(0, t.lastReadStart.Sub(t.firstReadEnd))
	}
	switch {
	case unreadable == "":
		h.Readable = haven.Yes
	case t.err != nil:
		h.Readable, h.StaleMount = haven.No, errors.Is(t.err, syscall.ESTALE)
	}
	if unreadable != "" {
		h.OwnReadBack, h.Problem = haven.Unknown, unreadable
	}
	for i := range hosts {
		hv := &hosts[i]
		if !t.expected[hv.Host] {
			continue
		}
		switch {
		case hv.Agent.Moving == haven.Yes || hv.Helper.Moving == haven.Yes:
			h.OthersMoving++
		case t.stoppedUnannounced(now, hv.Host):
			h.OthersStopped++
		}
	}
	h.Outage = t.outage(now, h)
	return h
}

// stoppedUnannounced reports whether a host's heartbeats once advanced, and have stopped without an announcement.
func (t *Tracker) stoppedUnannounced(now time.Time, host haven.HostID) bool {
	stopped := false
	for _, w := range []Writer{WriterAgent, WriterHelper} {
		tr := t.tracks[key{host, w}]
		if tr == nil || !tr.hasAdvanced || tr.heartbeat.Left != haven.LeaveNone {
			continue
		}
		if now.Sub(tr.changedAt) < t.cfg.StaleAfter {
			return false
		}
		stopped = true
	}
	return stopped
}

func (t *Tracker) outage(now time.Time, h Health) string {
	switch {
	case t.err != nil && now.Sub(t.failingSince) >= t.cfg.StaleAfter:
		return fmt.Sprintf("cannot be read for %s: %v", plain.Duration(now.Sub(t.failingSince)), t.err)
	case t.err == nil && t.hasReading && now.Sub(t.lastReadStart) >= t.cfg.StaleAfter:
		return fmt.Sprintf("no read completed for %s", plain.Duration(now.Sub(t.lastReadStart)))
	case h.OthersMoving == 0 && h.OthersStopped > 0 && (!h.Alone || h.OwnReadBack != haven.Yes):
		return "the heartbeats of all other hosts have stopped"
	}
	return ""
}
