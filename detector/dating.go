package detector

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// A reader does not see when a heartbeat is written, but only which read first returns it. So each heartbeat
// has an earliest and a latest time, and every rule that makes or disputes a proof uses those. Both times are
// relative to a punctual reader whose reads all take equally long; heartbeatMargin allows for its interval.

// earliestWrite returns the earliest time of the heartbeat in b: it may have been waiting while the read
// was overdue. The result is unset if the heartbeat may be much older, and the delay is unknown.
func earliestWrite(b *Heartbeat) moment {
	return moment{b.Late > 0 || !b.Undated, b.ChangedAt - max(0, b.Late)}
}

// latestWrite returns the latest time of the heartbeat in b: it may have been written while the read that
// found it was stalled. The time that the reader's latest read needed too is no stall, up to one interval,
// because it delays finding the next heartbeat just as much.
func (s *hostView) latestWrite(b *Heartbeat) time.Duration {
	usual := min(max(0, b.ReadTook), s.cfg.HeartbeatInterval)
	stall := min(b.Took-usual, s.now-b.ChangedAt) // A read that has returned cannot end in the future.
	return b.ChangedAt + max(0, stall)
}

// writtenAfter answers whether the heartbeat in b was written after t. Only Yes can contradict a proof or
// a BMC. Unknown delays what a proof permits.
func (s *hostView) writtenAfter(b *Heartbeat, t time.Duration) haven.Tri {
	switch {
	case earliestWrite(b).after(t):
		return haven.Yes
	case s.latestWrite(b) > t:
		return haven.Unknown
	}
	return haven.No
}

// aliveAfter answers whether the host wrote any heartbeat after t, including one that no read has returned
// yet. A proof needs No. With any other answer, missing says what No would need.
func (s *hostView) aliveAfter(t time.Duration) (alive haven.Tri, missing string) {
	if len(s.stores) == 0 {
		return haven.Unknown, "a readable store"
	}
	margin := s.heartbeatMargin()
	for i := range s.h.Heartbeats {
		b := &s.h.Heartbeats[i]
		if b.Absent || !b.Changed {
			continue
		}
		alive = s.writtenAfter(b, t)
		if alive == haven.No && s.now-s.latestWrite(b) <= margin {
			alive = haven.Unknown // The next heartbeat is not overdue yet.
		}
		if alive != haven.No {
			return alive, fmt.Sprintf("no heartbeat on store %s for %s", b.Store, plain.Duration(margin))
		}
	}
	stopped := func(b *Heartbeat) bool { return s.showsNoSuccessor(b, margin) }
	for _, store := range s.stores {
		if !s.stoppedOn(store, WriterAgent, stopped) || !s.stoppedOn(store, WriterHelper, stopped) {
			return haven.Unknown, "a reading of its heartbeat on store " + store
		}
	}
	return haven.No, ""
}

// showsNoSuccessor reports whether the reading b shows that no heartbeat followed the one in it within margin.
func (s *hostView) showsNoSuccessor(b *Heartbeat, margin time.Duration) bool {
	written := s.latestWrite(b)
	switch {
	case b.Absent: // This writer never wrote here.
		return true
	case s.now-written <= margin:
		return false
	case b.Moving == haven.No: // The reader has watched it for longer than that.
		return true
	default: // A read from before the next heartbeat was due does not show that none came (P2).
		return b.ReadAt-written >= margin-margin/10
	}
}

// lastPossibleActivity returns the latest time at which the host's last known sign of life can have been given.
func (s *hostView) lastPossibleActivity() moment {
	last := s.st.lastActive
	for i := range s.h.Heartbeats {
		if b := &s.h.Heartbeats[i]; b.changeSeenBy(s.now) {
			last.advance(s.latestWrite(b))
		}
	}
	return last
}

// heartbeatMargin is how old the host's newest heartbeat must be before an "off" is accepted. It is also
// how long after an "off" a sign of life must come to contradict it.
func (s *hostView) heartbeatMargin() time.Duration {
	interval := s.cfg.HeartbeatInterval
	for i := range s.h.Heartbeats {
		if b := &s.h.Heartbeats[i]; !b.Absent {
			interval = max(interval, b.Interval)
		}
	}
	return time.Duration(s.cfg.OffHeartbeatAge * float64(interval))
}
