package detect

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven/detector"
)

// Snapshot holds the detector's state and its last input.
type Snapshot struct {
	At       time.Duration
	Memory   detector.Snapshot
	Evidence detector.Input
}

// serveSnapshot answers a waiting TakeSnapshot, if any, without blocking. Only Run's goroutine calls
// it.
func (lp *Loop) serveSnapshot(at time.Duration, in detector.Input) {
	select {
	case to := <-lp.snapshotRequests:
		to <- Snapshot{at, lp.detector.Snapshot(), in}
		lp.inputs = nil // The receiver owns them now.
	default:
	}
}

// TakeSnapshot waits for the next evaluation and returns the detector's state after it.
func (lp *Loop) TakeSnapshot(ctx context.Context) (j Snapshot, err error) {
	to := make(chan Snapshot, 1)
	select {
	case lp.snapshotRequests <- to:
		return <-to, nil
	case <-ctx.Done():
		return j, fmt.Errorf("wait for the detector: %w", ctx.Err())
	}
}
