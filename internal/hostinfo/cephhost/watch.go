package cephhost

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// interval is the pause between two questions.
const interval = 15 * time.Second

// Watcher keeps a host's answer up to date.
type Watcher struct {
	Host

	last atomic.Pointer[datedAnswer]
}

type datedAnswer struct {
	Answer
	asked time.Time
}

// Run asks again and again until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	for again := true; again; again = sleep.For(ctx, interval) {
		asked := time.Now()
		if last := w.last.Load(); last != nil && last.State == NoDaemons {
			w.last.Store(nil) // Daemons may have started since.
		}
		w.last.Store(&datedAnswer{w.Ask(ctx), asked})
	}
}

// Latest returns the latest answer without waiting. A nil Watcher has no daemons.
func (w *Watcher) Latest() Answer {
	if w == nil {
		return Answer{}
	}
	if last := w.last.Load(); last != nil {
		return last.After(time.Since(last.asked))
	}
	if monitors, osds := w.daemons(); len(monitors)+len(osds) > 0 {
		return Answer{State: Unknown, Why: "Ceph has not said yet whether the host may stop"}
	}
	return Answer{}
}
