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
	return observation{phase: next, former: o.phase}
}
