package evidence

import (
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// outageAfter is the time without a master after which the other hosts may all be booting. It is
// longer than an election, and shorter than the boot of a server.
const outageAfter = 15 * time.Second

// Startup tracks when the cluster as a whole started. Agents exchange this time in reports and their answers.
// It therefore survives when the agents restart one by one, but not when a majority restarts at once.
// The zero value is ready for use.
type Startup struct {
	mu                sync.Mutex
	began             time.Time
	complete          bool
	lastMasterContact time.Time // when this agent last was the master, or heard from it
}

// Merge records that the cluster has a master now, and adds what another agent knows.
func (s *Startup) Merge(now time.Time, other peer.Startup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.lastMasterContact) > outageAfter {
		s.began, s.complete = now, false
	}
	// Ages are rounded, so without a margin each exchange could move the start back.
	if began := now.Add(-other.Age.Duration()); s.began.Sub(began) > time.Second {
		s.began = began
	}
	s.lastMasterContact, s.complete = now, s.complete || other.Complete
}

// MarkComplete records that no host is still booting.
func (s *Startup) MarkComplete() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.complete = true
}

// State returns what is known at now. ok is false if there has been no master lately.
func (s *Startup) State(now time.Time) (state peer.Startup, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.lastMasterContact) > outageAfter {
		return peer.Startup{}, false
	}
	return peer.Startup{Age: client.MillisOf(max(0, now.Sub(s.began))), Complete: s.complete}, true
}
