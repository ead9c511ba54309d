package coalesce

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

func TestResultsAreCurrentAndKeysAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := Group[int, int64]{Spacing: 100 * time.Millisecond}
		var changes, computations atomic.Int64
		var callers sync.WaitGroup
		for i := range 1000 {
			time.Sleep(time.Millisecond)
			patient := i%3 != 0
			callers.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if !patient {
					time.AfterFunc(time.Duration(i%200)*time.Millisecond, cancel)
				}
				own := changes.Add(1)
				seen, err := g.Do(ctx, i%2, func(ctx context.Context, begin func() int) (int64, error) {
					begin()
					computations.Add(1)
					seen := changes.Load()
					sleep.For(ctx, 30*time.Millisecond)
					return seen, ctx.Err()
				})
				if (err == nil && seen < own) || (err != nil && patient) {
					t.Errorf("caller %d made change %d, and got %d, %v", i, own, seen, err)
				}
			})
		}
		callers.Wait()
		if n := computations.Load(); n > 30 || len(g.waiting)+len(g.running) > 0 {
			t.Errorf("%d computations; %d and %d keys are left", n, len(g.waiting), len(g.running))
		}
	})
}
