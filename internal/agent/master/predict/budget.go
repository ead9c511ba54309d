package predict

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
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
// cannot occupy a CPU core. It is a token bucket whose tokens are computing time.
type budget struct {
	fullAt time.Time // when the bucket will be full again
}

// wait blocks until there is budget, and then returns true. It returns false if ctx ends, or at once if
// the wait would be longer than budgetWait.
func (b *budget) wait(ctx context.Context) bool {
	at := b.fullAt.Add(-budgetBurst * budgetShare)
	if time.Until(at) > budgetWait {
		return false
	}
	return sleep.For(ctx, time.Until(at))
}

// charge accounts for work that began at the given time and has just ended.
func (b *budget) charge(begun time.Time) {
	if b.fullAt.Before(begun) {
		b.fullAt = begun
	}
	b.fullAt = b.fullAt.Add(budgetShare * time.Since(begun))
}
