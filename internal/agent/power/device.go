package power

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
)

// reportsPower reports whether the device's status is evidence about the host's power.
func (d Device) reportsPower() bool { return !d.Storage && d.Completion == 0 }

// Device is one fence device of a host. Devices with the same key are the same device, which takes one
// session at a time.
type Device struct {
	Name    string
	Key     string
	Address string
	Driver  fencing.Driver
	// Storage means that off cuts the host off from its storage. That is a separate kind of proof, and no
	// evidence about power.
	Storage bool
	// Session bounds one call of the driver; zero for the fence policy's bound.
	Session time.Duration
	// Chassis means that it reports the power of the host itself, as a BMC does, and not
	// that of an outlet.
	Chassis bool
	// Completion, if not zero, means that only an off command that ran to its end proves
	// anything, and limits how long that may take. Its status is no evidence.
	Completion time.Duration
	// OnAtBoot means that only the host itself may switch it on, when it boots.
	OnAtBoot bool
}

// SessionLimit is how long one call of the device's driver may take.
func (d Device) SessionLimit() time.Duration {
	return cmp.Or(d.Session, fencing.DefaultPolicy().Session)
}

// FenceDriver returns a device's driver with priority over background readings.
func (pw *Devices) FenceDriver(dev Device) fencing.Driver {
	return observedDriver{
		Driver:   pw.Readings.Gate.Fence(dev.Key, dev.Driver),
		answered: func(g fencing.GUID) { pw.Readings.meet(dev.Key, g) },
		asked:    func() { pw.Readings.Contacts.ask(dev.Key) },
		failed:   func(err error) { pw.Readings.Contacts.failed(dev.Key, err) },
	}
}

// OperatorWait is how long an operator's request waits for a fence device.
const OperatorWait = 8 * time.Second

// errBusyHost is returned while another power operation on the host is in progress.
var errBusyHost = errors.New("something else is being done to its power")

// Acquire reserves a host for one power operation, or fails if another is in progress. Call leave to
// release it.
func (p *Readings) Acquire(host haven.HostID) (leave func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy[host] {
		return nil, errBusyHost
	}
	p.busy[host] = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.busy, host)
	}, nil
}

// CheckLight validates the duration of an identify-light request.
func CheckLight(action haven.FenceAction, seconds *int) error {
	switch {
	case seconds == nil:
		return nil
	case action != haven.ActionBlink:
		return fmt.Errorf("action %q: light_s is for blink", action)
	case *seconds < 0 || *seconds > client.LightMax:
		return fmt.Errorf("a light for %d s: want 1 to %d, or 0 to put it out", *seconds, client.LightMax)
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
func (pw *Devices) ReadDevices(ctx context.Context, id haven.HostID) []client.DeviceWord {
	var views []client.DeviceWord
	for l, level := range pw.Levels[id] {
		for _, dev := range level {
			views = append(views, client.DeviceWord{Device: dev.Name, Level: l + 1, Power: haven.PowerUnknown})
		}
	}
	var wg sync.WaitGroup
	i := 0
	for _, level := range pw.Levels[id] {
		for _, dev := range level {
			w := &views[i]
			i++
			wg.Go(func() { pw.readDevice(ctx, id, dev, w) })
		}
	}
	wg.Wait()
	return views
}

func (pw *Devices) readDevice(ctx context.Context, id haven.HostID, dev Device, w *client.DeviceWord) {
	ctx, cancel := context.WithTimeout(ctx, min(dev.SessionLimit(), OperatorWait))
	defer cancel()
	begun := time.Now()
	r := fencing.TestDevice(ctx, fencing.Device{Host: id, Key: dev.Key, Driver: pw.Readings.Gate.Read(dev.Key, dev.Driver)}, true)
	cutShort := ctx.Err() != nil && time.Since(begun) < dev.SessionLimit()
	if r.Err != nil && (cutShort || errors.Is(r.Err, fencing.ErrOursIsAtIt)) {
		// An operator's timeout, or a fence that took priority, is no evidence about the device. The result goes
		// only to the caller.
		w.Failed, w.Detail = string(fencing.FailureOf(r.Err)), r.Err.Error()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			w.Detail = fmt.Sprintf("no end in %s, after which nobody waits here; its background test gives it %s: 'haven hosts %s' shows that",
				OperatorWait, dev.SessionLimit(), id)
		}
		return
	}
	pw.Tested(ctx, r)
	level := w.Level
	for _, view := range pw.ViewDevices(id, pw.LedgerTrust(id), time.Now()) {
		if view.Device == dev.Name && view.Level == level {
			*w = view
		}
	}
}

// ExamineDriver calls Examine if the driver implements it. Wrappers use it so that they do not hide this
// optional method.
func ExamineDriver(ctx context.Context, d fencing.Driver) error {
	if e, ok := d.(fencing.Examiner); ok {
		return e.Examine(ctx)
	}
	return nil
}
