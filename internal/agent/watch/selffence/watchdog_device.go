package selffence

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// stuckAfter is how long a device operation may take before operators are notified. The petting
// goroutine steps every second, but a driver may wait for a BMC.
const stuckAfter = 4 * time.Second

// blockedFor returns how long the current device operation has been blocked, or 0 if it is not.
func (k *Keeper) blockedFor() time.Duration {
	if since := k.boottime() - time.Duration(k.stepped.Load()); since > stuckAfter {
		return since
	}
	return 0
}

// prepare calls Watchdog.Prepare until it succeeds, and passes each result to the petting goroutine. Prepare
// is not called while the host has no watchdog device.
func (k *Keeper) prepare(ctx context.Context) {
	const retry = 10 * time.Second
	for k.d.Prepare != nil {
		terms := k.terms.Load()
		var check watchdog.HostCheck
		switch {
		case terms == nil:
			check.Pending = true
		case terms.Device == watchdog.Auto:
			_, err := k.d.Open(watchdog.Auto, false) // It returns why no device was chosen.
			check.Failure = err.Error()
		default:
			if err := k.d.Prepare(ctx); err != nil {
				check.Failure = err.Error()
			}
		}
		k.update(func(in *watchdog.Input) { in.Host = check })
		if check == (watchdog.HostCheck{}) || !sleep.For(ctx, retry) {
			return
		}
	}
}

// runPetLoop is the goroutine that owns the device.
func (k *Keeper) runPetLoop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var done watchdog.Done
	alone, terms, state := false, k.d.Terms, k.feeder.Load().State
	for ctx.Err() == nil || done.Action != watchdog.Nothing {
		in := k.takeInput()
		in.Done = done
		if next := k.terms.Load(); next != terms && done.Action == watchdog.Nothing {
			terms = next
			k.keeper.SetTerms(terms)
		}
		// Check before reading the clock: a process that has exited by then cannot pet later.
		alone = alone || k.d.Left.PID == 0 || k.d.Gone(k.d.Left.PID, k.d.Left.Started)
		in.Alone, in.LastAlive = alone, state.LastAlive()
		now := k.boottime()
		out := k.keeper.Step(now, in)
		state.Update(now, out) // The helper obeys a deadline before a report declares it.
		k.publish(out)
		if done = (watchdog.Done{}); ctx.Err() == nil {
			done = k.operateExclusively(out)
		}
		if done.Action != watchdog.Nothing {
			continue
		}
		timer.Reset(max(out.Next-now, time.Millisecond))
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-k.wake:
		}
	}
	if k.device != nil {
		_ = k.device.Close() // stays armed for the next process
	}
}

// operateExclusively calls act while keeping the helper process, which may also pet the device, away from it. That
// includes reading the timer, so that the helper does not restart the timer while it is being checked.
func (k *Keeper) operateExclusively(out watchdog.Output) watchdog.Done {
	if out.Do == watchdog.Nothing || out.Do == watchdog.Hold || out.Do == watchdog.Release {
		return k.operateDevice(out)
	}
	done := watchdog.Done{Action: out.Do, Skipped: true}
	k.feeder.Load().Feed(out.Record.Timeout, func() { done = k.operateDevice(out) })
	return done
}

// operateDevice performs the device operation that a step requested.
func (k *Keeper) operateDevice(out watchdog.Output) (done watchdog.Done) {
	done.Action = out.Do
	switch out.Do {
	case watchdog.Nothing:
	case watchdog.Open:
		if done.Held, done.Err = k.open(out); done.Err == nil {
			done.Timeout, _ = k.device.Timeout() // 0 keeps the known timeout
			done.Left, _ = k.device.Left()       // Many drivers do not report it.
			done.CountsTwice = k.device.CountsTwice()
		}
	case watchdog.ReadTimer:
		done.Left, _ = k.device.Left()
	case watchdog.SetTimeout:
		done.Timeout, done.Err = k.device.SetTimeout(out.Timeout)
	case watchdog.Pet:
		if done.Err = errResetting; !k.resetting.Load() {
			done.Err = k.device.Pet()
		}
	case watchdog.Stop:
		done.Err = k.device.MagicClose()
		k.device = nil
	case watchdog.Hold:
		done.Err = k.d.Holder.Hold(k.device)
	case watchdog.Release:
		done.Err = k.d.Holder.Release()
	}
	return done
}

// open opens the device or gets it from the holder, and pets it once either way.
func (k *Keeper) open(out watchdog.Output) (held bool, err error) {
	if !out.Held {
		// An earlier process may have given the device to the holder without recording it.
		if k.device, err = k.d.Open(out.Device, out.TakeOver); !errors.Is(err, watchdog.ErrBusy) || k.d.Holder == nil {
			return false, err
		}
	}
	device, takeErr := k.d.Holder.Take(out.Device)
	if takeErr != nil {
		return false, cmp.Or(err, takeErr)
	}
	if err := device.Pet(); err != nil {
		return false, errors.Join(err, device.Close())
	}
	k.device = device
	return true, nil
}
