package master

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/recovery"
)

// doneQueueLimit bounds the results of actions that wait for the reconcile loop.
const doneQueueLimit = 4096

// actionResult is the result of an action, with the term that began it.
type actionResult struct {
	term *Term
	recovery.Done
}

// takeResults drains the queue of finished actions, and returns the results that belong to term m. Results
// of earlier terms are dropped: each term has a new recovery machine, which begins its own actions.
func (rn *Reconciler) takeResults(m *Term) (all []recovery.Done) {
	for {
		select {
		case d := <-rn.results:
			if d.term == m {
				all = append(all, d.Done)
			}
			continue
		default:
		}
		return all
	}
}

// queueResult queues the result of an action for the recovery machine, unless the term has ended.
func (rn *Reconciler) queueResult(ctx context.Context, m *Term, d recovery.Done) {
	if rn.CurrentTerm() != m {
		return
	}
	select {
	case rn.results <- &actionResult{m, d}:
		rn.d.Detector.Wake()
	case <-ctx.Done():
	}
}

// failActions fails actions that were never begun. The recovery machine expects a result for each.
func (rn *Reconciler) failActions(ctx context.Context, m *Term, acts []recovery.Action, why error) {
	for _, act := range acts {
		rn.d.Tasks.Go(func() { rn.queueResult(ctx, m, recovery.Done{Action: act, Begun: time.Now(), Err: why}) })
	}
}
