package system

import (
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
)

// rereadingDriver wraps the driver of a device whose password may change. When the device refuses the
// credentials, it reads the files again, and retries once if the password has changed. It never
// retries with the same password, because that locks accounts.
type rereadingDriver struct {
	fencing.Driver
	secrets []*config.SecretFile
}

// retryWithNewSecrets runs call. If the credentials are refused, it reloads the files, and runs call once more if they have
// changed. It compares change counters, because another device that shares a file may already have
// reloaded it.
func (d rereadingDriver) retryWithNewSecrets(ctx context.Context, call func() error) error {
	var before []uint64
	for _, f := range d.secrets {
		_, _ = f.Text() // Load it now, so that the first read does not count as a change. call reports any error.
		before = append(before, f.Changes())
	}
	err := call()
	if !errors.Is(err, fencing.ErrAuth) || ctx.Err() != nil {
		return err
	}
	other := false
	for i, f := range d.secrets {
		_, _ = f.Reload() // If that fails, the old password stays in use.
		other = other || f.Changes() != before[i]
	}
	if other {
		return call()
	}
	return err
}

// Power reads the power state.
func (d rereadingDriver) Power(ctx context.Context) (r fencing.Reading, err error) {
	err = d.retryWithNewSecrets(ctx, func() (err error) { r, err = d.Driver.Power(ctx); return err })
	return r, err
}

// Set sends a power command. The permit is asked for each attempt (P3).
func (d rereadingDriver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	return d.retryWithNewSecrets(ctx, func() error { return d.Driver.Set(ctx, action, permit) })
}

// Light switches the identify light on for the given time, or off. The permit is asked for each attempt
// (P3).
func (d rereadingDriver) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	return d.retryWithNewSecrets(ctx, func() error { return fencing.Light(ctx, d.Driver, length, permit) })
}

// Identity asks for the GUID.
func (d rereadingDriver) Identity(ctx context.Context) (id fencing.GUID, err error) {
	err = d.retryWithNewSecrets(ctx, func() (err error) { id, err = d.Driver.Identity(ctx); return err })
	return id, err
}

// Examine runs the driver's own test, if it has one. It needs no retry, because a successful reading
// precedes it.
func (d rereadingDriver) Examine(ctx context.Context) error {
	return power.ExamineDriver(ctx, d.Driver)
}

// ReadParts reads the sensors. It leaves a refused password to the device's test.
func (d rereadingDriver) ReadParts(ctx context.Context) ([]haven.Part, error) {
	return fencing.ReadParts(ctx, d.Driver)
}

// rereadingCommand wraps the driver of a command, which cannot report a wrong password. After any failure
// it reads the password file again.
type rereadingCommand struct {
	fencing.Driver
	password *config.SecretFile
}

func (d rereadingCommand) reloadOnError(err error) {
	if err != nil {
		d.password.MarkRejected()
	}
}

// Power asks for the status.
func (d rereadingCommand) Power(ctx context.Context) (fencing.Reading, error) {
	r, err := d.Driver.Power(ctx)
	d.reloadOnError(err)
	return r, err
}

// Set sends a power command.
func (d rereadingCommand) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	err := d.Driver.Set(ctx, action, permit)
	d.reloadOnError(err)
	return err
}

// Drain waits for the writes that this host still has queued for the device's storage.
func (d rereadingCommand) Drain(ctx context.Context) error { return power.DrainDriver(ctx, d.Driver) }

// Examine runs the program's own test.
func (d rereadingCommand) Examine(ctx context.Context) error {
	err := power.ExamineDriver(ctx, d.Driver)
	d.reloadOnError(err)
	return err
}

// Light switches the identify light on for the given time, or off.
func (d rereadingCommand) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	err := fencing.Light(ctx, d.Driver, length, permit)
	d.reloadOnError(err)
	return err
}

// rereadingSender wraps a sender whose secrets may change. After each failure it reads them again.
type rereadingSender struct {
	notify.Sender
	secrets []*config.SecretFile
}

// Send sends a message.
func (s rereadingSender) Send(ctx context.Context, m notify.Message) error {
	err := s.Sender.Send(ctx, m)
	if !notify.Delivered(err) {
		for _, f := range s.secrets {
			f.MarkRejected()
		}
	}
	return err
}
