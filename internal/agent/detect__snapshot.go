package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven/detector"
)

// lentJudge is what the judge remembers, and what it was told last.
type lentJudge struct {
	at       time.Duration
	memory   detector.Snapshot
	evidence detector.Input
}

// lend gives the judge's memory to who waits for it. It belongs to the judge loop, and
// does not wait.
func (lp *detectLoop) lend(at time.Duration, in detector.Input) {
	select {
	case to := <-lp.borrowers:
		to <- lentJudge{at, lp.detector.Snapshot(), in}
		lp.inputs = nil // They are the borrower's now.
	default:
	}
}

func (lp *detectLoop) borrow(ctx context.Context) (j lentJudge, err error) {
	to := make(chan lentJudge, 1)
	select {
	case lp.borrowers <- to:
		return <-to, nil
	case <-ctx.Done():
		return j, fmt.Errorf("wait for the judge: %w", ctx.Err())
	}
}
