package power

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// A PDU outlet may be cabled to the wrong machine. So when all devices of one fencing level report "off",
// that is no proof until the host's other devices have been read, nor while one of those reports "on" (P1,
// P2).
//
//   - A device that fails twice does not contradict the "off": a BMC loses power with the outlets.
//     But once a device has reported "on", the contradiction lasts until that device reports "off".
//   - A BMC that reports busy has power, so it is first retried for busyTimeout.
//   - An outlet that is on does not contradict a BMC: a host can be off while it is plugged in.
//   - Storage devices, and devices with [Device.Completion], give no evidence about power.
//   - An "on" counts unless its device is known to be wrong. It also counts if the device was never
//     verified, as after a change of master.

// ErrReportsOn means that a device reported on, which invalidates a proof.
var ErrReportsOn = errors.New("has since reported on")

// errBusyForNow marks a reading that does not count as failed yet.
var errBusyForNow = errors.New("the reading will be retried")

// busyTimeout is how long a BMC may answer without a power state before that counts as a
// failure, and busyPause the pause between two tries.
const (
	busyTimeout = 5 * time.Second
	busyPause   = 500 * time.Millisecond
)

// deviceHistory summarises one device's readings during the host's current boot. A zero time means never.
type deviceHistory struct {
	on, off   time.Time    // when the latest reading of that state began
	failed    [2]time.Time // when the last two readings that failed began, the latest first
	offFrom   time.Time    // when the first off after the latest on ended
	busySince time.Time    // when the current run of answers without a power state began
}

// add records a reading. Readings may arrive in any order.
func (t *deviceHistory) add(r fencing.Reading) {
	if r.State != haven.PowerUnknown {
		t.busySince = time.Time{}
	}
	switch r.State {
	case haven.PowerOn:
		t.on = latest(t.on, r.Start)
		if !t.reportsOff() {
			t.offFrom = time.Time{}
		} else if t.offFrom.Before(r.Finish) {
			t.offFrom = latest(t.off, r.Finish)
		}
	case haven.PowerOff:
		t.off = latest(t.off, r.Start)
		if r.Start.After(t.on) && (t.offFrom.IsZero() || r.Finish.Before(t.offFrom)) {
			t.offFrom = r.Finish
		}
	case haven.PowerUnknown:
		t.failed[1] = latest(t.failed[1], r.Start)
		if t.failed[1].After(t.failed[0]) {
			t.failed[0], t.failed[1] = t.failed[1], t.failed[0]
		}
	}
}

// askedSince reports whether the device answered, or failed twice, at or after since. The second attempt
// goes through a delegate, in case only this agent cannot reach the device.
func (t *deviceHistory) askedSince(since time.Time) bool {
	return !latest(latest(t.on, t.off), t.failed[1]).Before(since)
}

func (t *deviceHistory) reportsOff() bool { return t.off.After(t.on) }

// reportsOnSince reports whether the device's last answer is on, from a reading that began at or after since.
func (t *deviceHistory) reportsOnSince(since time.Time) bool {
	return !t.on.IsZero() && !t.reportsOff() && !t.on.Before(since)
}

// addToHistory adds a reading to its device's track. The caller holds p.mu.
func (p *Readings) addToHistory(host haven.HostID, key string, r fencing.Reading) {
	if p.histories[host] == nil {
		p.histories[host] = map[string]deviceHistory{}
	}
	t := p.histories[host][key]
	if p.layout.Load().needsCompletion[key] {
		t = deviceHistory{} // Each completed command counts on its own.
	}
	t.add(r)
	p.histories[host][key] = t
}

// NoteEvent records a result that the detector does not get: a failed reading or a completed command.
func (p *Readings) NoteEvent(host haven.HostID, key string, r fencing.Reading) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isCurrent(host, key, r) {
		p.addToHistory(host, key, r)
	}
}

// withinBusyTimeout records that a device answered without a power state, and reports whether it has done so
// for less than busyTimeout.
func (p *Readings) withinBusyTimeout(host haven.HostID, key string, start time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.histories[host] == nil {
		p.histories[host] = map[string]deviceHistory{}
	}
	t := p.histories[host][key]
	if t.busySince.IsZero() {
		t.busySince = start
		p.histories[host][key] = t
	}
	return start.Sub(t.busySince) < busyTimeout
}

// CrossCheckDevices lists the host's devices outside level that would contradict the level's "off" by reporting "on".
func (p *Readings) CrossCheckDevices(host haven.HostID, level []Device) (others []Device) {
	chassis := slices.ContainsFunc(level, func(d Device) bool { return !d.Storage && (d.Chassis || d.Completion > 0) })
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, devices := range p.layout.Load().levels[host] {
		for _, d := range devices {
			same := func(o Device) bool { return o.Key == d.Key }
			switch {
			case !d.reportsPower():
			case chassis && !d.Chassis: // An outlet stays on when the host itself is powered off.
			case p.layout.Load().shared[d.Key] != "", p.Trust[d.Key].Distrusted() != "": // Its readings may be wrong for this host.
			case !slices.ContainsFunc(level, same) && !slices.ContainsFunc(others, same):
				others = append(others, d)
			}
		}
	}
	return others
}

// liveOutletsOfOffHost returns the keys of outlets that still supply power to a host whose BMC reports "off". Their
// readings are withheld from the detector, which counts consecutive "off" readings and would start again at
// each "on".
func (p *Readings) liveOutletsOfOffHost(host haven.HostID) (keys []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	chassisOff := false
	for _, level := range p.layout.Load().levels[host] {
		switch _, off := p.offFrom(host, level); {
		case slices.ContainsFunc(level, func(d Device) bool { return d.Chassis && !d.Storage }):
			chassisOff = chassisOff || off
		case !off:
			for _, d := range level {
				keys = append(keys, d.Key)
			}
		}
	}
	if !chassisOff {
		return nil
	}
	return keys
}

// offFrom returns since when all power devices of a level have been off, or false if one is not. The
// caller holds p.mu.
func (p *Readings) offFrom(host haven.HostID, level []Device) (from time.Time, off bool) {
	for _, d := range level {
		if d.Storage {
			continue
		}
		t := p.histories[host][d.Key]
		if t.offFrom.IsZero() {
			return time.Time{}, false
		}
		from = latest(from, t.offFrom)
	}
	return from, true
}

// Contradiction returns ErrReportsOn if a device has reported "on" since level was found off. read is when
// the level's last readings began.
func (p *Readings) Contradiction(host haven.HostID, level []Device, read time.Time) error {
	if name, on := p.OnSince(host, level, read); on {
		return fmt.Errorf("%s %w", name, ErrReportsOn)
	}
	others := p.CrossCheckDevices(host, level)
	p.mu.Lock()
	defer p.mu.Unlock()
	if from, off := p.offFrom(host, level); off && from.Before(read) {
		read = from
	}
	for _, d := range others {
		if t := p.histories[host][d.Key]; t.reportsOnSince(read) {
			return stillOn(d)
		}
	}
	return nil
}

func stillOn(d Device) error {
	return fmt.Errorf("%s %w, so the host still has power: check the cabling and the device settings", d.Name, ErrReportsOn)
}

// OnSince returns a device of the level that reported on in a reading that began at or after since.
func (p *Readings) OnSince(host haven.HostID, level []Device, since time.Time) (name string, on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, dev := range level {
		if t := p.histories[host][dev.Key]; dev.reportsPower() && !t.on.IsZero() && !t.on.Before(since) {
			return dev.Name, true
		}
	}
	return "", false
}

// crossCheck returns why the detector must not yet accept a device's off as proof, or nil.
func (p *Readings) crossCheck(host haven.HostID, key string) error {
	for _, level := range p.layout.Load().levels[host] {
		if !slices.ContainsFunc(level, func(d Device) bool { return d.Key == key }) {
			continue
		}
		if err := p.crossCheckLevel(host, level); err != nil {
			return err
		}
	}
	return nil
}

func (p *Readings) crossCheckLevel(host haven.HostID, level []Device) error {
	others := p.CrossCheckDevices(host, level)
	p.mu.Lock()
	defer p.mu.Unlock()
	from, off := p.offFrom(host, level)
	for _, d := range others {
		switch t := p.histories[host][d.Key]; {
		case !off:
			return errors.New("a device of its fencing level is no longer off")
		case t.reportsOnSince(from):
			return stillOn(d)
		case !t.askedSince(from):
			return fmt.Errorf("%s has not been read since", d.Name)
		}
	}
	return nil
}

// CrossCheck reads every device that could contradict a level that was just shown off.
func (pw *Devices) CrossCheck(ctx context.Context, host haven.HostID, level []Device, read time.Time) error {
	others := pw.Readings.CrossCheckDevices(host, level)
	errs := make([]error, len(others))
	var wg sync.WaitGroup
	for i, d := range others {
		// The devices from Readings cannot fall back to a delegate, so look up the variant that can.
		d = pw.withDelegates(host, d)
		wg.Go(func() {
			err := pw.readWhileBusy(ctx, host, d)
			if err != nil { // See askedSince.
				err = pw.readWhileBusy(ctx, host, d)
			}
			if err != nil && (ctx.Err() != nil || errors.Is(err, fencing.ErrOursIsAtIt) || d.Replaced()) {
				errs[i] = fmt.Errorf("%s could not be read: %w", d.Name, err)
			}
		})
	}
	wg.Wait()
	return cmp.Or(pw.Readings.Contradiction(host, level, read), errors.Join(errs...))
}

// readWhileBusy reads a device for a fence, and retries for up to busyTimeout while it is busy.
func (pw *Devices) readWhileBusy(ctx context.Context, host haven.HostID, d Device) error {
	for {
		err := pw.readOnce(ctx, host, d, pw.FenceDriver(d))
		if !errors.Is(err, errBusyForNow) {
			return err
		}
		if !sleep.For(ctx, busyPause) {
			return ctx.Err()
		}
	}
}

// withDelegates returns the device with a driver that asks another agent (a delegate) if this agent cannot
// reach the device.
func (pw *Devices) withDelegates(host haven.HostID, dev Device) Device {
	all := slices.Concat(pw.Levels(host)...)
	if i := slices.IndexFunc(all, func(d Device) bool { return d.Key == dev.Key }); i >= 0 {
		return all[i]
	}
	return Device{Name: dev.Name, Key: dev.Key, Driver: Relayed{pw, host, dev}, retired: dev.retired}
}
