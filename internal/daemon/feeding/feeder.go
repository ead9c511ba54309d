package feeding

import "time"

// pidBits is the number of bits in a Linux process ID. The lock in State holds the feeding process's ID in
// these low bits, and its start time in the others.
const pidBits = 22

// Feeder feeds the watchdog for one process, the agent or the helper. A lock in the shared State lets only
// one process feed at a time. Only one goroutine may call Feed.
type Feeder struct {
	State *State
	Now   func() time.Duration
	// PID and Started identify this process. HasExited reports whether another has exited, and Kill ends it.
	PID       int
	Started   uint64
	HasExited func(pid int, started uint64) bool
	Kill      func(pid int)

	// blockedBy is the other process's feed that last held the lock, and blockedAt is when the wait for it began.
	blockedBy turn
	blockedAt time.Duration
}

// turn identifies one feed by its process and the end of the previous feed.
type turn struct {
	owner uint64
	after int64
}

// Feed calls feed if the deadline allows it and no other feed is under way. It does not wait. The
// timeout is the device's.
func (f *Feeder) Feed(timeout time.Duration, feed func()) {
	s := f.State
	if !f.lock(timeout) {
		return
	}
	if s.mayFeed(f.Now()) {
		feed()
		s.lastFeed.Store(int64(f.Now())) // A feed that failed may have arrived.
	}
	s.lockOwner.Store(0)
}

// lock tries to take the shared lock. A stalled feed can still reach the device while its process exists, so
// the lock is taken over only from a process that has exited. A process that holds the lock for a third of
// the timeout is killed, if feeding is still allowed.
func (f *Feeder) lock(timeout time.Duration) bool {
	s, self := f.State, f.Started<<pidBits|uint64(f.PID)
	other := turn{s.lockOwner.Load(), s.lastFeed.Load()}
	pid := int(other.owner % (1 << pidBits))
	switch {
	case other.owner == 0:
		return s.lockOwner.CompareAndSwap(0, self)
	case f.HasExited(pid, other.owner>>pidBits):
		if s.lockOwner.CompareAndSwap(other.owner, self) {
			s.lastFeed.Store(int64(f.Now()))
			return true
		}
	case other != f.blockedBy:
		f.blockedBy, f.blockedAt = other, f.Now()
	case f.Now()-f.blockedAt >= timeout/3 && s.mayFeed(f.Now()):
		f.blockedAt = f.Now()
		f.Kill(pid)
	}
	return false
}
