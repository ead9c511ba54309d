package evidence

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/api/peer"
)

// maxProbes bounds the probes kept per host: a few rounds of all three kinds from each neighbour.
const maxProbes = 64

// AddProbes records probe results for a host, and keeps the latest maxProbes.
func (e *Store) AddProbes(host haven.HostID, ps ...detector.Probe) {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := append(e.probes[host], ps...)
	e.probes[host] = all[max(0, len(all)-maxProbes):]
}

// ProbesOf returns the latest probes of a host. The store only appends to them, and the caller must not
// modify them.
func (e *Store) ProbesOf(host haven.HostID) []detector.Probe {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clip(e.probes[host])
}

// HostsThatAnswered returns the hosts that answered a probe by observer that finished at or after since.
func (e *Store) HostsThatAnswered(observer haven.HostID, since time.Duration) []haven.HostID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var ids []haven.HostID
	for id, probes := range e.probes {
		if slices.ContainsFunc(probes, func(p detector.Probe) bool {
			return p.Observer == observer && p.Result == haven.Yes && p.Finished >= since
		}) {
			ids = append(ids, id)
		}
	}
	return ids
}

// NeighbourHeartbeats is what a neighbour read of a suspect's heartbeats when it was asked.
type NeighbourHeartbeats struct {
	Observer    haven.HostID
	Heartbeats  []peer.HeartbeatView
	RequestedAt time.Time
	At          time.Time
}

// AddNeighbourHeartbeats stores a neighbour's latest view of a suspect's heartbeats. Views of other hosts are
// dropped.
func (e *Store) AddNeighbourHeartbeats(suspect haven.HostID, t NeighbourHeartbeats) {
	t.Heartbeats = slices.DeleteFunc(t.Heartbeats, func(b peer.HeartbeatView) bool { return b.Host != suspect })
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.heartbeats[suspect] == nil {
		e.heartbeats[suspect] = map[haven.HostID]NeighbourHeartbeats{}
	}
	e.heartbeats[suspect][t.Observer] = t
}

// NeighbourHeartbeats returns the views received since the given time, oldest first, and deletes older ones.
func (e *Store) NeighbourHeartbeats(since time.Time) (all []NeighbourHeartbeats) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for suspect, by := range e.heartbeats {
		for observer, t := range by {
			if t.At.Before(since) {
				delete(by, observer)
			} else {
				all = append(all, t)
			}
		}
		if len(by) == 0 {
			delete(e.heartbeats, suspect)
		}
	}
	slices.SortFunc(all, func(x, y NeighbourHeartbeats) int { return x.At.Compare(y.At) })
	return all
}
