package detect

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven/detector"
)

// Snapshot is what the judge remembers, and what it was told last.
type Snapshot struct {
	At       time.Duration
	Memory   detector.Snapshot
	Evidence detector.Input
}

// lend gives the judge's memory to who waits for it. It belongs to the judge loop, and
// does not wait.
func (lp *Loop) lend(at time.Duration, in detector.Input) {
	select {
	case to := <-lp.borrowers:
		to <- Snapshot{at, lp.detector.Snapshot(), in}
		lp.inputs = nil // They are the borrower's now.
	default:
	}
}

func (lp *Loop) TakeSnapshot(ctx context.Context) (j Snapshot, err error) {
	to := make(chan Snapshot, 1)
	select {
	case lp.borrowers <- to:
		return <-to, nil
	case <-ctx.Done():
		return j, fmt.Errorf("wait for the judge: %w", ctx.Err())
	}
}
