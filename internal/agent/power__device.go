package agent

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
func (d FenceDevice) reportsPower() bool { return !d.Storage && d.Completion == 0 }

// FenceDevice is one device of a host's ladder. Devices of one key are one
// device: one session at a time goes there.
type FenceDevice struct {
	Name    string
	Key     string
	Address string
	Driver  fencing.Driver
	// Storage says that its off cuts the host off its storage, which is a proof of its
	// own and no word about power.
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

// session is how long one call of the device's driver may take.
func (d FenceDevice) session() time.Duration {
	return cmp.Or(d.Session, fencing.DefaultPolicy().Session)
}

// fenceDriver is a device's driver with precedence over background readings.
func (pw *powerDevices) fenceDriver(dev FenceDevice) fencing.Driver {
	return meeting{
		Driver: pw.power.gate.Fence(dev.Key, dev.Driver),
		met:    func(g fencing.GUID) { pw.power.meet(dev.Key, g) },
		asked:  func() { pw.power.contacts.ask(dev.Key) },
		failed: func(err error) { pw.power.contacts.failed(dev.Key, err) },
	}
}

// operateWait is how long an operator's request waits for a fence device.
const operateWait = 8 * time.Second

// errBusyHost is returned while something else is done to a host's power.
var errBusyHost = errors.New("something else is being done to its power")

// enter begins something about a host's power. One thing is done at a time,
// however many ask for it.
func (p *power) enter(host haven.HostID) (leave func(), err error) {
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

// checkLight refuses what cannot be asked of a light.
func checkLight(action haven.FenceAction, seconds *int) error {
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

// lightLength is as fencing.Blink wants it.
func lightLength(seconds *int) *time.Duration {
	if seconds == nil {
		return nil
	}
	length := time.Duration(*seconds) * time.Second
	return &length
}

// readDevices reads each device of a host once.
func (pw *powerDevices) readDevices(ctx context.Context, id haven.HostID) []client.DeviceWord {
	var words []client.DeviceWord
	for l, level := range pw.fences[id] {
		for _, dev := range level {
			words = append(words, client.DeviceWord{Device: dev.Name, Level: l + 1, Power: haven.PowerUnknown})
		}
	}
	var wg sync.WaitGroup
	i := 0
	for _, level := range pw.fences[id] {
		for _, dev := range level {
			w := &words[i]
			i++
			wg.Go(func() { pw.readDevice(ctx, id, dev, w) })
		}
	}
	wg.Wait()
	return words
}

func (pw *powerDevices) readDevice(ctx context.Context, id haven.HostID, dev FenceDevice, w *client.DeviceWord) {
	ctx, cancel := context.WithTimeout(ctx, min(dev.session(), operateWait))
	defer cancel()
	begun := time.Now()
	r := fencing.TestDevice(ctx, fencing.Device{Host: id, Key: dev.Key, Driver: pw.power.gate.Read(dev.Key, dev.Driver)}, true)
	impatient := ctx.Err() != nil && time.Since(begun) < dev.session()
	if r.Err != nil && (impatient || errors.Is(r.Err, fencing.ErrOursIsAtIt)) {
		// That the operator does not wait longer, or that a fence came first, says
		// nothing about the device: nobody else is told.
		w.Failed, w.Detail = string(fencing.FailureOf(r.Err)), r.Err.Error()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			w.Detail = fmt.Sprintf("no end in %s, after which nobody waits here; its background test gives it %s: 'haven hosts %s' shows that", operateWait, dev.session(), id)
		}
		return
	}
	pw.tested(ctx, r)
	level := w.Level
	for _, said := range pw.viewDevices(id, pw.ledgerTrust(id), time.Now()) {
		if said.Device == dev.Name && said.Level == level {
			*w = said
		}
	}
}

// examine passes a question on to a driver that is wrapped: what it can do beside
// what all drivers can must not be lost on the way.
func examine(ctx context.Context, d fencing.Driver) error {
	if e, ok := d.(fencing.Examiner); ok {
		return e.Examine(ctx)
	}
	return nil
}
