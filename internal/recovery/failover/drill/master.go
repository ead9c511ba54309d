package drill

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// HandOver prepares the scene for the failure of the master itself. Every voter runs the detector, so the
// successor is assumed to have the master's evidence, and to act as soon as it is elected.
func (s *Scene) HandOver(successor haven.HostID, election time.Duration) {
	old := s.Self
	s.Self, s.Election = successor, election
	s.Neighbours = slices.DeleteFunc(slices.Clone(s.Neighbours), func(n Neighbour) bool { return n.Host == successor })

	in := &s.Evidence
	in.Self.Host = successor
	// Normally the old master's heartbeat readings are relabelled as the successor's. But if the successor sees other
	// hosts' heartbeats and the old master does not, the successor keeps its own readings.
	ownView := !seesHeartbeats(in, old) && seesHeartbeats(in, successor)
	if !ownView {
		in.Observers = slices.DeleteFunc(slices.Clone(in.Observers), func(o detector.Observer) bool { return o.Host == successor })
		for i := range in.Observers {
			if in.Observers[i].Host == old {
				in.Observers[i].Host = successor
			}
		}
	}
	readBySuccessor := func(b detector.Heartbeat) bool { return b.Reader == successor }
	in.Hosts = slices.Clone(in.Hosts)
	for i := range in.Hosts {
		h := &in.Hosts[i]
		if h.ID == old {
			h.Report = detector.Report{Heard: true, At: s.At, Boot: h.Boot, Expected: true}
		}
		if ownView && slices.ContainsFunc(h.Heartbeats, readBySuccessor) {
			continue
		}
		h.Heartbeats = slices.DeleteFunc(slices.Clone(h.Heartbeats), readBySuccessor)
		for k := range h.Heartbeats {
			if h.Heartbeats[k].Reader == old {
				h.Heartbeats[k].Reader = successor
			}
		}
	}
}

// seesHeartbeats reports whether a host sees the heartbeat of another one advance on some store.
func seesHeartbeats(in *detector.Input, host haven.HostID) bool {
	return slices.ContainsFunc(in.Observers, func(o detector.Observer) bool {
		return o.Host == host && slices.ContainsFunc(o.Stores, func(s detector.StoreView) bool { return s.Others == haven.Yes })
	})
}
