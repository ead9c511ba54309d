package pace

import (
	"sync"
	"time"
)

// burst is how much unused time a Limit makes up for. Timers fire late.
const burst = 20 * time.Millisecond

// Limit is a speed limit that several connections share.
type Limit struct {
	rate func() int64

	mu            sync.Mutex
	reservedUntil time.Time // when all reserved bytes have been sent
}

// NewLimit returns a limit of rate() bytes a second, where 0 means none. A new rate applies at once.
func NewLimit(rate func() int64) *Limit { return &Limit{rate: rate} }

// reserve returns how many of want bytes may be sent, and after what time.
func (l *Limit) reserve(want int, now time.Time) (int, time.Duration) {
	rate := float64(l.rate())
	if rate <= 0 {
		return want, 0
	}
	n := min(want, max(minPiece, int(rate*burst.Seconds())))
	l.mu.Lock()
	defer l.mu.Unlock()
	start := now.Add(-burst)
	if l.reservedUntil.After(start) {
		start = l.reservedUntil
	}
	l.reservedUntil = start.Add(time.Duration(float64(n) / rate * float64(time.Second)))
	return n, start.Sub(now)
}
