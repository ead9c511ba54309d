package predict

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Forecasts may take a burst of budgetBurst at once, and then one part in budgetShare of the time.
const (
	budgetBurst = 6 * time.Second
	budgetShare = 10
)

// budgetWait is how long a request waits for budget. The dashboard gives up on an answer after 8 s.
const budgetWait = 3 * time.Second

// budget keeps viewers who ask for forecasts without a pause from occupying a core of the master.
// It is a token bucket that holds time.
type budget struct {
	full time.Time // when all work so far is paid for
}

// wait reports whether there is budget left within budgetWait. It does not wait in vain.
func (b *budget) wait(ctx context.Context) bool {
	at := b.full.Add(-budgetBurst * budgetShare)
	if time.Until(at) > budgetWait {
		return false
	}
	return sleep.For(ctx, time.Until(at))
}

// charge accounts for work that began at the given time and has just ended.
func (b *budget) charge(begun time.Time) {
	if b.full.Before(begun) {
		b.full = begun
	}
	b.full = b.full.Add(budgetShare * time.Since(begun))
}
