package power

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// OperatorWait is how long an operator's request waits for a fence device.
const OperatorWait = 8 * time.Second

// CheckLight validates the duration of an identify-light request.
func CheckLight(action haven.FenceAction, seconds *int) error {
	switch {
	case seconds == nil:
		return nil
	case action != haven.ActionBlink:
		return fmt.Errorf("action %q: light_s applies only to blink", action)
	case *seconds < 0 || *seconds > client.MaxBlinkSeconds:
		return fmt.Errorf("cannot blink for %d s: want 1 to %d, or 0 to turn the light off", *seconds, client.MaxBlinkSeconds)
	}
	return nil
}

// LightLength converts seconds to the duration that fencing.Blink takes.
func LightLength(seconds *int) *time.Duration {
	if seconds == nil {
		return nil
	}
	length := time.Duration(*seconds) * time.Second
	return &length
}

// ReadDevices reads each device of a host once.
func (pw *Devices) ReadDevices(ctx context.Context, id haven.HostID) []client.DeviceStatus {
	var views []client.DeviceStatus
	devices := pw.current().hosts[id].relayed
	for l, level := range devices.Levels {
		for _, dev := range level {
			views = append(views, client.DeviceStatus{Device: dev.Name, Level: l + 1, Power: haven.PowerUnknown})
		}
	}
	for _, dev := range devices.Storage {
		views = append(views, client.DeviceStatus{Device: dev.Name, Storage: true, Power: haven.PowerUnknown})
	}
	var wg sync.WaitGroup
	for i, dev := range devices.All() {
		wg.Go(func() { pw.readDevice(ctx, id, dev, &views[i]) })
	}
	wg.Wait()
	return views
}

func (pw *Devices) readDevice(ctx context.Context, id haven.HostID, dev Device, w *client.DeviceStatus) {
	ctx, cancel := context.WithTimeout(ctx, min(dev.SessionLimit(), OperatorWait))
	defer cancel()
	begun := time.Now()
	r := fencing.TestDevice(ctx, fencing.Device{Host: id, Key: dev.Key, Driver: pw.testQueue.requestedDriver(dev, pw.Readings.Gate.Read(dev.Key, dev.Driver))}, true)
	cutShort := ctx.Err() != nil && time.Since(begun) < dev.SessionLimit()
	if r.Err != nil && (cutShort || errors.Is(r.Err, fencing.ErrOursIsAtIt)) {
		// An operator's timeout, or a fence that took priority, is no evidence about the device. The result goes
		// only to the caller.
		w.Failed, w.Detail = string(fencing.FailureOf(r.Err)), fencing.Explain(r.Err)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			w.Detail = fmt.Sprintf("no result within %s; the background test allows %s, and 'haven hosts %s' shows its result",
				plain.Duration(OperatorWait), plain.Duration(dev.SessionLimit()), id)
		}
		return
	}
	pw.recordTest(ctx, r)
	level := w.Level
	for _, view := range pw.ViewDevices(id, pw.LedgerTrust(id), time.Now()) {
		if view.Device == dev.Name && view.Level == level {
			*w = view
		}
	}
}
