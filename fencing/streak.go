package fencing

import (
	"time"

	"github.com/haven-ha/haven"
)

// streak counts consecutive "off" readings. It defines what "fresh and repeated"
// means in P2:
//
//   - each counted reading is a separate request that began at least gap after the
//     previous one finished;
//   - consecutive readings are at most window apart;
//   - an "on" resets the count, and so does a different GUID, which means that
//     another device answered;
//   - an unknown state neither counts nor resets the count (P5).
type streak struct {
	gap, window time.Duration

	count       int
	first, last Reading
	guid        GUID
}

func (s *streak) push(r Reading) {
	switch r.State {
	case haven.PowerOn:
		s.reset()
		return
	case haven.PowerOff:
	case haven.PowerUnknown:
		return
	default:
		return
	}
	otherDevice := s.guid != "" && r.GUID != "" && s.guid != r.GUID
	if s.count > 0 && (otherDevice || r.Start.Sub(s.last.Finish) > s.window) {
		s.reset()
	}
	if s.count > 0 && r.Start.Before(s.last.Finish.Add(s.gap)) {
		return // too soon to be an independent reading
	}
	if s.count == 0 {
		s.first = r
	}
	s.last = r
	s.count++
	if r.GUID != "" {
		s.guid = r.GUID
	}
}

func (s *streak) reset() { *s = streak{gap: s.gap, window: s.window} }
