package predict

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/sys/timeshare"
)

// Predictions may compute for budgetBurst without a pause. After that, they are limited to 1/budgetShare
// of the elapsed time.
const (
	budgetBurst = 6 * time.Second
	budgetShare = 10
)

// budgetWait is how long a request waits for budget. The dashboard gives up on an answer after 8 s.
const budgetWait = 3 * time.Second

// budget limits the time that the master spends on predictions, so that clients who request them in a loop
// cannot occupy a CPU core.
type budget struct {
	time timeshare.Budget
}

func newBudget() budget {
	return budget{timeshare.Budget{Burst: budgetBurst, OneIn: budgetShare}}
}

// wait blocks until there is budget, and then returns true. It returns false if ctx ends, or at once if
// the wait would be longer than budgetWait.
func (b *budget) wait(ctx context.Context) bool {
	wait := b.time.Wait()
	return wait <= budgetWait && sleep.For(ctx, wait)
}

// charge accounts for work that began at the given time and has just ended.
func (b *budget) charge(begun time.Time) { b.time.Charge(time.Since(begun)) }
