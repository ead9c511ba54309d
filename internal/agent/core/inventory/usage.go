package inventory

import (
	"context"
	"log/slog"
	"time"

	"github.com/haven-ha/haven/internal/hostinfo/usage"
)

// MeasureUsage reads the host's CPU and memory counters periodically, until ctx ends.
func (w *Watcher) MeasureUsage(ctx context.Context, read func(context.Context) (usage.Counters, error), log *slog.Logger) {
	tick := time.NewTicker(usage.Interval)
	defer tick.Stop()
	var window usage.Window
	failing := false
	for {
		readCtx, cancel := context.WithTimeout(ctx, inventoryTimeout)
		counters, err := read(readCtx)
		cancel()
		var report *usage.Report
		if err == nil {
			report = window.Add(time.Now(), counters)
		} else if !failing && ctx.Err() == nil {
			log.Warn("cannot measure the host's load", "error", err)
		}
		failing = err != nil
		w.usage.Store(report)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Usage returns the latest measurement, or nil. Callers can compare the pointers to detect a new measurement.
func (w *Watcher) Usage() *usage.Report { return w.usage.Load() }
