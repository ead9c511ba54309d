package transfer

import (
	"errors"
	"fmt"
	"time"
)

// ErrNotConverging means that a guest changes its memory too fast to migrate.
var ErrNotConverging = errors.New("the guest changes its memory faster than the network copies it")

// A guest at the full throttle is nearly stopped, so it gets only one last chance.
const (
	fullThrottle = 99
	// lastCopies is enough for a migration in which each pass is a quarter smaller than the one before.
	lastCopies = 4
	// lastChance lets a short burst of writes end.
	lastChance = 10 * time.Second
)

// Convergence follows the progress of one migration. QEMU raises the throttle for as long as the
// guest changes more than half as much as is sent, so every endless migration reaches the full one.
type Convergence struct {
	latest Progress

	// These begin at the full throttle.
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
	if now.Sub(c.since) < lastChance || p.Sent <= c.sentBefore+lastCopies*c.largest {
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
