package feeding

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
)

// DisarmLimit bounds the wait for the stores when the helper disarms. systemd allows its whole stop 10 s.
const DisarmLimit = 5 * time.Second

// Disarmer is what a stopping helper needs to disarm the watchdog of an agent that has ended.
type Disarmer struct {
	// ExcludeAgents keeps agents from starting until release is called. It fails while one runs.
	ExcludeAgents func() (release func(), err error)
	// Save replaces the agent's record.
	Save func(watchdog.Record) error
	// Withdraw takes the deadline out of the agent's heartbeat. It succeeds only once that is on a store for which
	// counts is true.
	Withdraw func(ctx context.Context, counts func(store string) bool) error
	// StopDevice takes the device from the service that holds it open, and stops it.
	StopDevice func(device string) error
	// EndFeeding is the result of [BackupFeeder.Start].
	EndFeeding func()
}

// Disarm stops a watchdog that an agent has left armed, because nobody feeds it once the helper has stopped. It
// takes the steps that the next agent would take: it withdraws the deadline, and only then stops the device (P2).
//
// The feeding must still go on. Disarm reports whether it stopped the device. It does nothing if the device is off,
// or if its agent still runs.
func (b *BackupFeeder) Disarm(ctx context.Context, d Disarmer) (stopped bool, err error) {
	if !b.orphaned(b.Record()) {
		return false, nil
	}
	release, err := d.ExcludeAgents()
	if err != nil {
		return false, err
	}
	defer release()
	r, s := b.Record(), b.State() // Only now can no agent change them.
	switch {
	case !b.orphaned(r):
		return false, nil
	case s == nil || !r.Shared || !r.Held:
		return false, errors.New("the helper has no access to the device")
	case s.suspended.Load():
		return false, errors.New("this host is obeying a poison pill")
	}
	// An agent disarms a device that is not checked. So wherever this is interrupted, no later heartbeat declares
	// the old deadline again.
	r.Checked, r.Declared = false, haven.Watchdog{}
	if err := d.Save(r); err != nil {
		return false, err
	}
	if len(r.Guarantees) > 0 {
		ctx, cancel := context.WithTimeout(ctx, DisarmLimit)
		defer cancel()
		if err := d.Withdraw(ctx, r.Counts); err != nil {
			return false, fmt.Errorf("withdraw the deadline: %w", err)
		}
	}
	if s.Expired(b.Feeder.Now()) {
		return false, errors.New("the deadline has passed, so this host's VMs may be running elsewhere")
	}
	s.Update(b.Feeder.Now(), watchdog.Output{}) // The cluster no longer relies on the device.
	d.EndFeeding()
	err = errors.New("the device is in use, or overdue")
	b.Feeder.State = s
	b.Feeder.Feed(r.Timeout, func() { err = d.StopDevice(r.Device) })
	if err != nil {
		return false, err
	}
	r.Armed, r.Held = false, false // Guarantees stays, until an agent sees that the ledger has dropped it.
	return true, d.Save(r)
}

// orphaned reports whether the device runs although the agent that owned it has exited.
func (b *BackupFeeder) orphaned(r watchdog.Record) bool {
	return r.Armed && b.Feeder.HasExited(r.PID, r.Started)
}
