package storagebeat

import "sync"

// Sequences keeps the monitors of one incarnation from writing a lower sequence than any of them has
// used. Readers refuse a lower one, and two monitors may reach the same store: one after the other,
// or side by side through two paths. The zero value is ready to use.
type Sequences struct {
	mu      sync.Mutex
	highest uint64
}

// after returns the next sequence of a monitor whose last one was last, or 0. The receiver may be nil.
func (s *Sequences) after(last uint64) uint64 {
	if s == nil {
		return last + 1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.highest = max(s.highest, last+1)
	return s.highest
}
