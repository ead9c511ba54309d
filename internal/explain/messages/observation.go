package messages

import "time"

// phase is a state of an entry. It says since when the entry has been in it, and since when it has needed anything.
type phase struct {
	state
	since, needsSince time.Time
}

// observation has the current phase of an entry, and the one before it.
type observation struct {
	phase
	former phase
	// sameNeedSince is since when only the advice has changed. alternates is set if the latest change went back to the
	// advice before it.
	sameNeedSince time.Time
	alternates    bool
}

// update notes the state that an entry has now. A need that was interrupted only briefly, as by another attempt at a
// start, keeps the time that it has lasted: otherwise repeated attempts could put off its message for ever. A lesser
// need always starts over, so that an entry that alternates between two states is not reported at each change.
func (o observation) update(now time.Time, s state) observation {
	next := phase{state: s, since: now, needsSince: now}
	switch {
	case o.since.IsZero(): // The entry is new.
	case s == o.state:
		return o
	case s == o.former.state && s.need > o.need && now.Sub(o.since) <= briefInterruption:
		pause := now.Sub(o.since)
		next.since, next.needsSince = o.former.since.Add(pause), o.former.needsSince.Add(pause)
	case (s.need == needsNothing) == (o.need == needsNothing):
		next.needsSince = o.needsSince
	}
	updated := observation{phase: next, former: o.phase, sameNeedSince: next.since}
	if !o.since.IsZero() && s.need == o.need && s.down == o.down {
		updated.sameNeedSince, updated.alternates = o.sameNeedSince, s == o.former.state
	}
	return updated
}

// newsSince returns since when the entry counts as being in its state. Changes of advice put that off only for a while,
// if people know neither of the need nor of any of the advice. told is zero if they know nothing.
func (o observation) newsSince(told state) time.Time {
	untold := told.need != o.need || (o.alternates && o.former.advice != told.advice)
	if latest := o.sameNeedSince.Add(adviceSettlesWithin); untold && latest.Before(o.since) {
		return latest
	}
	return o.since
}
