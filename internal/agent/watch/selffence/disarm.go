package selffence

import (
	"context"
	"errors"
	"time"
)

// Disarm requests that the watchdog be stopped and the storage lease withdrawn, or cancels the request. It does
// not block.
func (gd *Guard) Disarm(wanted bool) {
	gd.Watchdog.Disarm(wanted)
	gd.Lease.step(func(time.Duration) { gd.Lease.leaving = wanted })
}

// DisarmPermanently is a Disarm that nothing cancels.
func (gd *Guard) DisarmPermanently() {
	gd.Watchdog.DisarmPermanently()
	gd.Lease.step(func(time.Duration) { gd.Lease.ending = true })
}

// Disarmed reports whether the watchdog is off, and no storage lease is in force.
func (gd *Guard) Disarmed() bool { return gd.Watchdog.Disarmed() && !gd.Lease.InForce() }

// WaitDisarmed waits up to DisarmLimit until Disarmed is true. The error says what follows otherwise.
func (gd *Guard) WaitDisarmed(ctx context.Context) error {
	begun := time.Now()
	err := gd.Watchdog.WaitDisarmed(ctx, DisarmLimit)
	return errors.Join(err, gd.Lease.waitWithdrawn(ctx, DisarmLimit-time.Since(begun)))
}
