package drill

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// HandOver prepares the scene for the failure of the master itself. Its successor is taken to have
// seen what it has seen, since every voter runs the detector, and to act once it is elected.
func (s *Scene) HandOver(successor haven.HostID, election time.Duration) {
	old := s.Self
	s.Self, s.Election = successor, election
	s.Neighbours = slices.DeleteFunc(slices.Clone(s.Neighbours), func(n Neighbour) bool { return n.Host == successor })

	in := &s.Evidence
	in.Self.Host = successor
	in.Observers = slices.DeleteFunc(slices.Clone(in.Observers), func(o detector.Observer) bool { return o.Host == successor })
	for i := range in.Observers {
		if in.Observers[i].Host == old {
			in.Observers[i].Host = successor
		}
	}
	in.Hosts = slices.Clone(in.Hosts)
	for i := range in.Hosts {
		h := &in.Hosts[i]
		h.Beats = slices.DeleteFunc(slices.Clone(h.Beats), func(b detector.Beat) bool { return b.Reader == successor })
		for k := range h.Beats {
			if h.Beats[k].Reader == old {
				h.Beats[k].Reader = successor
			}
		}
		if h.ID == old {
			h.Report = detector.Report{Heard: true, At: s.At, Boot: h.Boot, Expected: true}
		}
	}
}
