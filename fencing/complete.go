package fencing

import (
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// fenceByCompletion fences through a device whose off command blocks until the host must be down, as
// fence_sbd does. Such a device reports off as soon as the command starts, so its status is not
// read. The result is a proof only if the command succeeds.
func (r LevelDevice) fenceByCompletion(ctx context.Context, permit Permit) Word {
	send := func() error { return sendOff(ctx, r.Driver, r.Completion, permit, r.Log).Err }
	begun, err := time.Now(), send()
	for errors.Is(err, ErrNotYet) && time.Since(begun) < notYetMax {
		waitUntil(ctx, time.Now().Add(pollSlow))
		err = send()
	}
	switch {
	case errors.Is(err, ErrNotPermitted):
		return Word{Run: Outcome{Reason: describeWithdrawn(err), Err: err}}
	case err != nil:
		return Word{Run: Outcome{Reason: "did not complete the power-off: " + plain.Error(err), Err: err, Sent: 1, Sessions: 1}}
	}
	off := offAt(time.Now())
	r.Read(off)
	return Word{Run: Outcome{Proved: true, Completed: true, First: off, Last: off, Sent: 1, Sessions: 1}, Distrust: r.distrustReason(off)}
}

// offAt returns a substitute reading for a device whose off command has completed.
func offAt(now time.Time) Reading { return Reading{State: haven.PowerOff, Start: now, Finish: now} }
