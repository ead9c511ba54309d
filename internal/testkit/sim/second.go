package sim

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// StoreSecond has another store of the same cluster at the path, in good order: one for all machines
// with this fault. Those read each other's beats there, and nobody else's. The VMs' disks stay.
const StoreSecond StoreFault = "is another one of this cluster"

// shelf is what one store holds.
type shelf struct {
	identity storagebeat.Identity
	records  map[beatKey][]byte
	last     map[haven.HostID][]byte // of either writer
	pills    map[haven.HostID][]byte
	votes    map[int][]byte // by block
}

// newShelf is the n-th store's own, or the second one at its path.
func newShelf(n int, second bool) *shelf {
	s := &shelf{records: map[beatKey][]byte{}, last: map[haven.HostID][]byte{}, pills: map[haven.HostID][]byte{}, votes: map[int][]byte{}}
	s.identity.ID[0], s.identity.ID[15], s.identity.Cluster = 1, byte(n+1), clusterName
	if second {
		s.identity.ID[0] = 2
	}
	return s
}

// found is what a machine with a fault, or without one, has at the path.
func (s *store) found(f StoreFault) *shelf {
	if f == StoreSecond {
		return s.second
	}
	return s.first
}

// serves says whether a machine reaches what is at the path, whichever store that is.
func (f StoreFault) serves() bool { return f == "" || f == StoreSlow || f == StoreSecond }

// secondCounts says whether more hypervisors write to the second store than to the first. Then
// that is where the cluster's beats are.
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

// misplaced refuses a record that was made for the other store, as every backend does. Decoding
// costs, and is left out while there is only one.
func (s *store) misplaced(at *shelf, b storagebeat.RawBeat) error {
	if !s.mixed.Load() {
		return nil
	}
	_, err := storagebeat.DecodeAt(at.identity.ID, b)
	return err
}
