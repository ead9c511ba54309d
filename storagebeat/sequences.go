package storagebeat

import "sync"

// Sequences is a sequence number counter that all monitors of one process run share.
// Readers reject a heartbeat whose number is lower than the last. That could happen with
// separate counters, because two monitors may write to the same store: one after the other,
// or concurrently through two paths. The zero value is ready to use.
type Sequences struct {
	mu      sync.Mutex
	highest uint64
}

// nextAfter returns the number for a monitor's next heartbeat: more than last, and no less than
// any number returned before. last is 0 for the first heartbeat. The receiver may be nil.
func (s *Sequences) nextAfter(last uint64) uint64 {
	if s == nil {
		return last + 1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.highest = max(s.highest, last+1)
	return s.highest
}
