package transfer

import (
	"errors"
	"fmt"
	"time"
)

// ErrNotConverging means that a guest changes its memory too fast to migrate.
var ErrNotConverging = errors.New("the guest changes its memory faster than the network copies it")

// At fullThrottle percent, QEMU has nearly stopped the guest's CPUs. The migration is then given up once it has
// exceeded both maxCopiesAtFullThrottle and minTimeAtFullThrottle.
const (
	fullThrottle = 99
	// maxCopiesAtFullThrottle is how much may still be sent, as a multiple of the remaining memory. It is enough for a migration
	// in which each pass is a quarter smaller than the one before.
	maxCopiesAtFullThrottle = 4
	// minTimeAtFullThrottle is the least time allowed at full throttle, so that a short burst of writes can end.
	minTimeAtFullThrottle = 10 * time.Second
)

// Convergence decides from a migration's progress whether it will ever finish. QEMU throttles the guest more and
// more while it dirties memory at over half the transfer rate, so a migration that cannot finish reaches fullThrottle.
type Convergence struct {
	latest Progress

	// These fields are recorded from the moment at which the throttle reaches fullThrottle.
	since      time.Time
	sentBefore uint64
	largest    uint64 // of Progress.Remaining
}

// Observe returns ErrNotConverging when the migration should be given up.
func (c *Convergence) Observe(p Progress, now time.Time) error {
	c.latest = p
	if p.Throttle < fullThrottle {
		return nil
	}
	if c.since.IsZero() {
		c.since, c.sentBefore = now, p.Sent
	}
	c.largest = max(c.largest, p.Remaining)
	if now.Sub(c.since) < minTimeAtFullThrottle || p.Sent <= c.sentBefore+maxCopiesAtFullThrottle*c.largest {
		return nil
	}
	return c.Err()
}

// Err explains why the migration has not ended yet. It is nil if the guest was not throttled.
func (c *Convergence) Err() error {
	if c.latest.Throttle == 0 {
		return nil
	}
	cause := ErrNotConverging
	if c.latest.Throttle < fullThrottle { // The link to another host may be faster.
		cause = errors.New("the guest's memory was not copied within migration.timeout")
	}
	return fmt.Errorf("%w, even after %d passes and slowed by %d %%. Migrate it when it is less busy, "+
		"use a faster migration.network or a higher migration.bandwidth, or allow a longer pause with 'virsh migrate-setmaxdowntime'",
		cause, c.latest.Pass, c.latest.Throttle)
}
