// Package timeshare limits a kind of work to a share of the elapsed time.
package timeshare

import "time"

// Budget is a token bucket whose tokens are working time. Work is charged afterwards, because its cost is not known
// in advance. A Budget is not safe for concurrent use.
type Budget struct {
	// Burst is the size of the bucket. Once that is used up, work is limited to one part in OneIn of the elapsed time.
	Burst time.Duration
	OneIn int

	fullAt time.Time // when the bucket will be full again
}

// Wait returns how long to wait before more work may begin.
func (b *Budget) Wait() time.Duration {
	return max(0, time.Until(b.fullAt.Add(-b.Burst*time.Duration(b.OneIn))))
}

// Charge accounts for work that has just ended.
func (b *Budget) Charge(worked time.Duration) {
	if begun := time.Now().Add(-worked); b.fullAt.Before(begun) {
		b.fullAt = begun
	}
	b.fullAt = b.fullAt.Add(worked * time.Duration(b.OneIn))
}
