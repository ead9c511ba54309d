package master

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/recovery"
)

// doneQueueLimit bounds the results of actions that wait for the reconcile loop.
const doneQueueLimit = 4096

// Ended is the result of an action, with the term that began it.
type Ended struct {
	by *Term
	recovery.Done
}

// TakeDone drains the results of finished actions. It drops those of earlier terms, because each
// term's machine begins the actions that it needs itself.
func (rn *Reconciler) TakeDone(m *Term) (all []recovery.Done) {
	for {
		select {
		case d := <-rn.Done:
			if d.by == m {
				all = append(all, d.Done)
			}
			continue
		default:
		}
		return all
	}
}

// TellDone queues the result of an action for the recovery machine, unless the term has ended.
func (rn *Reconciler) TellDone(ctx context.Context, m *Term, d recovery.Done) {
	if rn.CurrentTerm() != m {
		return
	}
	select {
	case rn.Done <- &Ended{m, d}:
		rn.d.Detector.Wake()
	case <-ctx.Done():
	}
}

// GiveUp fails actions that were never begun. The recovery machine expects a result for each.
func (rn *Reconciler) GiveUp(ctx context.Context, m *Term, acts []recovery.Act, why error) {
	for _, act := range acts {
		rn.d.Tasks.Go(func() { rn.TellDone(ctx, m, recovery.Done{Act: act, Begun: time.Now(), Err: why}) })
	}
}
