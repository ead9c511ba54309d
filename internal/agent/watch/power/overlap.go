package power

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// A host with two power supplies is off only if both are off at the same time (P2). A single reading
// describes some unknown moment between its request and its answer, so even two overlapping readings do not
// show that. A device is known to be off only between two of its "off" readings: from the end of the first
// to the start of the second. These spans must have a moment in common for all devices of a fencing level.

// span is a time during which a device was off.
type span struct{ from, to time.Time }

// levelPeers returns, by device key, the other power devices of the same level.
func levelPeers(fences map[haven.HostID][][]Device) map[string][]string {
	mates := map[string][]string{}
	for _, levels := range fences {
		for _, level := range levels {
			for _, d := range level {
				for _, o := range level {
					if o.Key != d.Key && !o.Storage {
						mates[d.Key] = append(mates[d.Key], o.Key)
					}
				}
			}
		}
	}
	return mates
}

// offSpans returns the spans between consecutive "off" readings of a device. It skips a pair of readings
// that are too far apart, or that have an "on" reading during or between them. It also returns the device's
// latest "off" reading.
func offSpans(all []Reading, device string) (spans []span, last Reading) {
	own := slices.DeleteFunc(slices.Clone(all), func(r Reading) bool { return r.Device != device })
	offs := slices.DeleteFunc(slices.Clone(own), func(r Reading) bool { return r.State != haven.PowerOff })
	slices.SortStableFunc(offs, func(a, b Reading) int { return a.Start.Compare(b.Start) })
	for i, next := range offs {
		prev := last
		last = next
		if gap := next.Start.Sub(prev.Finish); i == 0 || gap < 0 || gap > fencing.DefaultPolicy().Window {
			continue
		}
		if !slices.ContainsFunc(own, func(r Reading) bool {
			return r.State == haven.PowerOn && r.Finish.After(prev.Start) && r.Start.Before(next.Finish)
		}) {
			spans = append(spans, span{prev.Finish, next.Start})
		}
	}
	return spans, last
}

// intersect returns the times that are in both lists.
func intersect(as, bs []span) (both []span) {
	for _, a := range as {
		for _, b := range bs {
			if s := (span{latest(a.from, b.from), slices.MinFunc([]time.Time{a.to, b.to}, time.Time.Compare)}); !s.to.Before(s.from) {
				both = append(both, s)
			}
		}
	}
	return both
}

// levelOffTogether reports whether one device's "off" reading shows that the host is off, and why. Just before
// or after the reading, all devices of its fencing level must have been off together, and the other devices
// must be trusted too.
func (p *Readings) levelOffTogether(all []Reading, off Reading, ledgerDistrust string) (bool, string) {
	common, _ := offSpans(all, off.Device)
	common = slices.DeleteFunc(common, func(s span) bool { return !s.from.Equal(off.Finish) && !s.to.Equal(off.Start) })
	for _, mate := range p.layout.Load().levelPeers[off.Device] {
		spans, last := offSpans(all, mate)
		if common = intersect(common, spans); len(common) == 0 {
			return false, "the other device of its fencing level, " + mate + ", did not report off at the same time"
		}
		if ok, why := p.Trusted(mate, fencing.Reading{Start: common[0].from, GUID: last.GUID}, ledgerDistrust); !ok {
			return false, "the other device of its fencing level, " + mate + ": " + why
		}
	}
	return true, "all devices of its fencing level are off at the same time"
}

// MaybeOffTogether reports whether each other device of the level reported off in a session that overlaps this
// one. That is not a proof, but is enough to distrust the devices if the host keeps running.
func (p *Readings) MaybeOffTogether(all []Reading, off Reading) bool {
	for _, mate := range p.layout.Load().levelPeers[off.Device] {
		if !slices.ContainsFunc(all, func(r Reading) bool {
			return r.Device == mate && r.State == haven.PowerOff && !r.Start.After(off.Finish) && !r.Finish.Before(off.Start)
		}) {
			return false
		}
	}
	return true
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
