package sim

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// StoreSecond mounts a different, healthy store of the same cluster at the path. All machines with this
// fault share that store, and see only each other's heartbeats. The VMs' disks are unaffected.
const StoreSecond StoreFault = "is another one of this cluster"

// storeData is the content of one store.
type storeData struct {
	identity storagebeat.Identity
	records  map[heartbeatKey][]byte
	last     map[haven.HostID][]byte // the latest record from either the agent or the helper
	pills    map[haven.HostID][]byte
	votes    map[int][]byte // by block
}

// newStoreData returns empty content for the n-th store or, if second is set, for its substitute.
func newStoreData(n int, second bool) *storeData {
	s := &storeData{records: map[heartbeatKey][]byte{}, last: map[haven.HostID][]byte{}, pills: map[haven.HostID][]byte{}, votes: map[int][]byte{}}
	s.identity.ID[0], s.identity.ID[15], s.identity.Cluster = 1, byte(n+1), clusterName
	if second {
		s.identity.ID[0] = 2
	}
	return s
}

// found returns the content that a machine with fault f sees at the store's path.
func (s *store) found(f StoreFault) *storeData {
	if f == StoreSecond {
		return s.second
	}
	return s.first
}

// serves reports whether a machine reaches what is at the path, whichever store that is.
func (f StoreFault) serves() bool { return f == "" || f == StoreSlow || f == StoreSecond }

// secondCounts reports whether more hypervisors write to the second store than to the first. The checker
// then treats the second as the cluster's heartbeat store.
func (s *store) secondCounts() bool {
	if !s.mixed.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	lead := 0
	for _, id := range s.c.hypervisors {
		if f := s.faults[id]; f == StoreSecond {
			lead++
		} else if f.serves() {
			lead--
		}
	}
	return lead > 0
}

// misplaced rejects a record that was encoded for the other store, as every real backend does. Decoding is
// slow, so it is skipped until the second store has been used.
func (s *store) misplaced(at *storeData, b storagebeat.RawHeartbeat) error {
	if !s.mixed.Load() {
		return nil
	}
	_, err := storagebeat.DecodeAt(at.identity.ID, b)
	return err
}

// MirrorStores makes the hosts find their heartbeat stores on DRBD, or no longer.
func (c *Cluster) MirrorStores(mirrored bool) {
	for _, s := range c.heartbeatStores() {
		s.onDRBD.Store(mirrored)
	}
}
