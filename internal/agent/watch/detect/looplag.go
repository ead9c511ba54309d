package detect

import (
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// LoopWatch tracks whether the detection loop runs on time. An agent that was stalled must not take
// what it missed for the silence of others (P6).
type LoopWatch struct {
	mu     sync.Mutex
	next   time.Time
	lagged time.Time
}

func (l *LoopWatch) setNextRun(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = at
}

// recordRun records a run and returns its delay, or its duration if that is longer.
func (l *LoopWatch) recordRun(begun, ended time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	lag := ended.Sub(begun)
	if !l.next.IsZero() {
		lag = max(lag, begun.Sub(l.next))
	}
	if lag > maxLoopLag {
		l.lagged = ended
	}
	return lag
}

// OK reports whether the loop has been on time for lagRecoveryTime.
func (l *LoopWatch) OK() haven.Tri {
	l.mu.Lock()
	defer l.mu.Unlock()
	return haven.TriOf(l.lagged.IsZero() || time.Since(l.lagged) > lagRecoveryTime)
}

// maxLoopLag is how late a run may be, and lagRecoveryTime how long the loop must then be on time to be trusted
// again.
const (
	maxLoopLag      = 500 * time.Millisecond
	lagRecoveryTime = 2 * time.Second
)
