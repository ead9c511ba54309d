package storagebeat

import (
	"cmp"
	"fmt"
	"time"
)

// Timing holds the times of a [Monitor]; see [MonitorConfig].
type Timing struct {
	Interval, StaleAfter, Timeout time.Duration
	// Slowest is the longest interval at which other hosts may write. Zero means Interval.
	Slowest time.Duration
}

// SetTiming changes the times of a monitor, which may be running. What it has read is kept.
func (m *Monitor) SetTiming(t Timing) error {
	cfg := m.cfg
	t.Slowest = cmp.Or(t.Slowest, t.Interval)
	cfg.Interval, cfg.StaleAfter, cfg.Timeout = t.Interval, t.StaleAfter, t.Timeout
	if err := cfg.check(); err != nil {
		return fmt.Errorf("store %s: %w", cfg.Store, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.setTiming(time.Now(), t.Slowest, t.StaleAfter)
	if was := m.timing.Swap(&t); was.Interval != t.Interval {
		m.WriteNow() // Readers learn the new interval from it.
	}
	return nil
}

// setTiming changes the interval and the stale time. A heartbeat that is already stale is
// marked, so that a longer stale time does not make it count as advancing again.
func (t *Tracker) setTiming(now time.Time, interval, staleAfter time.Duration) {
	for _, tr := range t.tracks {
		tr.staleAtTimingChange = tr.staleAtTimingChange || (tr.seen && now.Sub(tr.changedAt) >= t.staleTime(&View{Heartbeat: tr.heartbeat}))
	}
	t.cfg.Interval, t.cfg.StaleAfter = interval, staleAfter
}
