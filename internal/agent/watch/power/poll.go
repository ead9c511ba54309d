package power

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// ReadPower reads the power state of a suspect's devices once each.
// A device that is slow to answer does not hold up the readings of the others.
func (pw *Devices) ReadPower(ctx context.Context, host haven.HostID) {
	for _, d := range slices.Concat(pw.Levels(host)...) {
		// Skip a device with Device.Completion: its power state proves nothing, and its "off" command may keep it
		// busy for minutes.
		if d.Completion > 0 || !pw.Readings.BeginReading(host, d.Key) {
			continue
		}
		pw.d.Tasks.Go(func() {
			defer pw.d.Wake()
			defer pw.Readings.EndReading(host, d.Key)
			if !pw.awaitGap(ctx, host, d.Key) {
				return
			}
			if err := pw.readOnce(ctx, host, d, pw.Readings.Gate.Read(d.Key, d.Driver)); err != nil {
				pw.d.Throttle.Warn(ctx, pw.d.Log, "power/"+d.Key, "power state could not be read", "host", host, "device", d.Name, "error", err)
			}
		})
	}
}

// awaitGap waits until Detection.OffReadingGap has passed since the device's last reading, if that was
// "off". A proof needs two "off" readings that far apart. An earlier reading would be wasted, and on a slow
// BMC would delay the useful one. It returns false if ctx ends first.
func (pw *Devices) awaitGap(ctx context.Context, host haven.HostID, key string) bool {
	last := pw.Readings.lastReading(host, key)
	wait := time.Until(last.Finish.Add(pw.d.Config.Current().Detection.OffReadingGap))
	if last.State != haven.PowerOff || wait <= 0 {
		return true
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// lastReading returns a device's latest successful reading, or a zero one.
func (p *Readings) lastReading(host haven.HostID, key string) fencing.Reading {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range slices.Backward(p.readings[host]) {
		if r.Device == key {
			return r.Reading
		}
	}
	return fencing.Reading{}
}

// readOnce reads one device and records the result or the failure.
func (pw *Devices) readOnce(ctx context.Context, host haven.HostID, d Device, driver fencing.Driver) error {
	limited, cancel := context.WithTimeout(ctx, d.SessionLimit())
	defer cancel()
	start := time.Now()
	pw.Readings.Contacts.recordRequest(d.Key)
	r, err := driver.Power(limited)
	switch {
	case err == nil:
		pw.Readings.Add(host, d.Key, r)
	case ctx.Err() != nil || errors.Is(err, fencing.ErrOursIsAtIt) || d.Replaced(): // Cancelled or preempted: not the device's fault.
	case d.Chassis && (errors.Is(err, fencing.ErrBusy) || errors.Is(err, fencing.ErrNoState)) && pw.Readings.withinBusyTimeout(host, d.Key, start):
		return fmt.Errorf("%w; %w", err, errBusyForNow)
	default:
		pw.Readings.Contacts.recordFailure(d.Key, err)
		pw.Readings.NoteEvent(host, d.Key, fencing.Reading{State: haven.PowerUnknown, Start: start})
	}
	return err
}

// hostDevice is one fence device of one host.
type hostDevice struct {
	host haven.HostID
	key  string
}

// BeginReading marks a reading of a device as in progress. It returns false if one already is.
func (p *Readings) BeginReading(host haven.HostID, key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reading[hostDevice{host, key}] {
		return false
	}
	p.reading[hostDevice{host, key}] = true
	return true
}

// EndReading marks the reading as finished.
func (p *Readings) EndReading(host haven.HostID, key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.reading, hostDevice{host, key})
}
