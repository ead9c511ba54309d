package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Execute carries out one fence run on one device and returns its outcome; it
// takes the policy's Total plus one session at most. The permit is asked right
// before each power command; its refusal ends the run. Execute does not keep
// others from the device: pass a driver that went through Gate.Fence.
func Execute(ctx context.Context, d Driver, p Policy, permit Permit, log *slog.Logger) (Outcome, error) {
	if err := p.Validate(); err != nil {
		return Outcome{}, fmt.Errorf("fence policy: %w", err)
	}
	run := NewRun(p)
	ev := Event{Kind: EventStart}
	for {
		if err := ctx.Err(); err != nil && ev.Kind != EventReading {
			// A completed reading is still evaluated, because it may complete the proof.
			ev = Event{Kind: EventCancel, Err: err}
		}
		eff := run.Step(time.Now(), ev)
		switch eff.Do {
		case DoStop:
			log.DebugContext(ctx, "fence run ended", "proved", eff.Outcome.Proved, "reason", eff.Outcome.Reason,
				"sent", eff.Outcome.Sent, "sessions", eff.Outcome.Sessions)
			return eff.Outcome, nil
		case DoRead:
			ev = readPower(ctx, d, p.Session)
		case DoOff:
			ev = sendOff(ctx, d, p.Session, permit, log)
		case DoWait:
			ev = waitUntil(ctx, eff.Until)
		}
	}
}

func readPower(ctx context.Context, d Driver, limit time.Duration) Event {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r, err := d.Power(ctx)
	if err != nil {
		r.State = haven.PowerUnknown
	}
	return Event{Kind: EventReading, Reading: r, Err: err}
}

func sendOff(ctx context.Context, d Driver, limit time.Duration, permit Permit, log *slog.Logger) Event {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := d.Set(ctx, haven.ActionOff, permit)
	logCommand(ctx, log, haven.ActionOff, err)
	return Event{Kind: EventCommand, Err: err}
}

// logCommand logs the result of a power-off or a power-on.
func logCommand(ctx context.Context, log *slog.Logger, action haven.FenceAction, err error) {
	switch {
	case errors.Is(err, ErrNotYet): // It is tried again every second, and the caller logs why it waits.
		log.DebugContext(ctx, "power command postponed", "action", action, "error", err)
	case errors.Is(err, ErrNotPermitted):
		log.WarnContext(ctx, "power command withdrawn", "action", action, "error", err)
	case err != nil:
		log.WarnContext(ctx, "power command not acknowledged", "action", action, "error", err)
	case action == haven.ActionOn:
		log.WarnContext(ctx, "power on sent")
	default:
		log.WarnContext(ctx, "power off sent")
	}
}

func waitUntil(ctx context.Context, until time.Time) Event {
	sleep.For(ctx, time.Until(until))
	return Event{Kind: EventTime}
}
