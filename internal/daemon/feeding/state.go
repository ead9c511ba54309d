// Package feeding lets the agent and the helper take turns at feeding one watchdog device.
//
// Feeding continues only for a limited time after the last liveness event: a report that the master
// acknowledged, or a heartbeat written to a store. If the device then fails to reset the host in time,
// it is overdue, and either process resets the host itself. Decision 0019 explains why this is safe.
package feeding

import (
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
)

// State is the memory that both processes share. Times are on the boot-time clock. Two versions map
// it during an upgrade, so new fields go at the end.
type State struct {
	lockOwner atomic.Uint64 // the process that is feeding, or 0
	lastFeed  atomic.Int64  // no earlier than the end of the last feed
	lastAlive atomic.Int64  // the last liveness event

	// Both count from the last liveness event: silence is how long feeding may continue, and resetAfter is when the
	// host must reset itself. They are 0 while the cluster does not rely on the device. See [watchdog.Output].
	silence, resetAfter atomic.Int64

	expired, suspended atomic.Bool
}

// Init resets the state from the result of an agent's first step. The helper must not be using it.
// Earlier events are known only from the saved watchdog record. If that is overdue although the host
// still runs, an agent most likely stopped the device without saving the record, so no reset follows.
func (s *State) Init(now time.Duration, out watchdog.Output) {
	if out.Overdue > 0 && now >= out.LastAlive+out.Overdue {
		out.LastAlive = now
	}
	s.resetAfter.Store(0)
	s.lockOwner.Store(0)
	s.lastFeed.Store(int64(now))
	s.expired.Store(false)
	s.lastAlive.Store(int64(out.LastAlive))
	s.silence.Store(int64(out.Silence))
	s.resetAfter.Store(int64(out.Overdue))
}

// Update publishes the result of the agent's step at now.
func (s *State) Update(now time.Duration, out watchdog.Output) {
	s.RecordAlive(now, out.LastAlive)
	if out.Overdue > 0 && s.resetAfter.Load() == 0 {
		s.RecordAlive(now, now) // The master counts from the report or heartbeat that will declare the deadline.
	}
	s.silence.Store(int64(out.Silence))
	s.resetAfter.Store(int64(out.Overdue))
}

// RecordAlive records a liveness event that began at the given time and was complete by now.
func (s *State) RecordAlive(now, began time.Duration) {
	if s.Expired(now) {
		return
	}
	for {
		last := s.lastAlive.Load()
		if int64(began) <= last || s.lastAlive.CompareAndSwap(last, int64(began)) {
			return
		}
	}
}

// LastAlive returns the time of the last liveness event.
func (s *State) LastAlive() time.Duration { return time.Duration(s.lastAlive.Load()) }

// Suspend stops or resumes the helper's feeding, for a host that obeys a poison pill.
func (s *State) Suspend(on bool) { s.suspended.Store(on) }

// resetAt returns when the host must reset itself. declared is false if the cluster does not rely on the device.
func (s *State) resetAt() (at time.Duration, declared bool) {
	overdue := time.Duration(s.resetAfter.Load()) // Loaded before the liveness event, because Update stores them in the opposite order.
	return s.LastAlive() + overdue, overdue > 0
}

// Expired reports whether the device has been overdue at any time in this boot. The host's VMs may then
// be running elsewhere, so nothing undoes it.
func (s *State) Expired(now time.Duration) bool {
	if at, declared := s.resetAt(); declared && now >= at {
		s.expired.Store(true)
	}
	return s.expired.Load()
}

// mayFeed applies the rule of [watchdog.Bound] to the feeds of both processes.
func (s *State) mayFeed(now time.Duration) bool {
	return !s.Expired(now) && (s.resetAfter.Load() == 0 || s.lastFeed.Load()-s.lastAlive.Load() < s.silence.Load())
}
