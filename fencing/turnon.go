package fencing

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// How often TurnOn reads a device, and when it repeats a command: late enough for a slow BMC.
const (
	onPoll   = time.Second
	onResend = 10 * time.Second
)

// ErrOnAtBoot is returned when another host is asked to switch on a device that only the
// fenced host may switch on. fence_scsi, for one, would register the key for the caller.
var ErrOnAtBoot = fmt.Errorf("%w: the host restores its own storage access when it boots; reboot it", ErrUnsupported)

// TurnOn powers a host on. It sends "on" to every device that reports off, until none reports off and at
// least one reports on. It reads before it sends, so it is idempotent. The caller bounds it with ctx. A
// device that does not answer is retried until then, because a BMC behind a PDU starts only when the
// outlet is on. detail has each device's last result.
func TurnOn(ctx context.Context, levels [][]LevelDevice, permit Permit) (detail string, err error) {
	var devices []*powerOn
	for _, level := range levels {
		for _, r := range level {
			if !r.OnAtBoot {
				devices = append(devices, &powerOn{LevelDevice: r, result: "was not read"})
			}
		}
	}
	if len(devices) == 0 {
		return "", ErrOnAtBoot
	}
	for {
		var wg sync.WaitGroup
		for _, r := range devices {
			wg.Go(func() { r.poll(ctx, permit) })
		}
		wg.Wait()
		on, done := 0, true
		var results []string
		for _, r := range devices {
			results = append(results, plain.Device(r.Name)+" "+r.result)
			switch {
			case errors.Is(r.err, ErrNotPermitted):
				return strings.Join(results, "; "), r.err
			case r.state == haven.PowerOn:
				on++
			default:
				done = false
			}
		}
		detail = strings.Join(results, "; ")
		switch {
		case done && on > 0:
			return detail, nil
		case ctx.Err() != nil && on > 0 && !anyOff(devices):
			return detail, nil // A device that never answered may be powered through one that is now on.
		case ctx.Err() != nil:
			return detail, fmt.Errorf("not all devices reported on in time: %s", detail)
		}
		waitUntil(ctx, time.Now().Add(onPoll))
	}
}

func anyOff(devices []*powerOn) bool {
	for _, r := range devices {
		if r.state == haven.PowerOff {
			return true
		}
	}
	return false
}

// powerOn is the progress of one device in TurnOn.
type powerOn struct {
	LevelDevice
	state  haven.PowerState // last reported; unknown while it does not answer
	sent   time.Time
	result string
	err    error
}

// poll reads a device, and sends "on" if it reports off.
func (t *powerOn) poll(ctx context.Context, permit Permit) {
	if ctx.Err() != nil {
		return // Keep its previous result.
	}
	ev := readPower(ctx, t.Driver, t.Policy.Session)
	if ctx.Err() != nil && ev.Err != nil {
		return
	}
	t.state, t.err, t.result = ev.Reading.State, ev.Err, fmt.Sprintf("reports %q", ev.Reading.State)
	if ev.Err != nil {
		t.result = describe(ev.Err)
		return
	}
	t.Read(ev.Reading)
	if t.state != haven.PowerOff || (!t.sent.IsZero() && time.Since(t.sent) < onResend) {
		return
	}
	limited, cancel := context.WithTimeout(ctx, t.Policy.Session)
	defer cancel()
	err := t.Driver.Set(limited, haven.ActionOn, permit)
	logCommand(ctx, t.Log, haven.ActionOn, err)
	t.sent, t.err = time.Now(), err
	t.result = "accepted the power-on, but has not reported on"
	if err != nil {
		t.result = `reports "off", and ` + describe(err)
	}
}

// Blink makes a host's identify light blink for length, through every device that can. Zero turns the
// light off. Nil means BlinkFor. A device that cannot set a duration blinks without one. It fails only if
// all devices do.
func Blink(ctx context.Context, levels [][]LevelDevice, length *time.Duration, permit Permit) (detail string, err error) {
	does := "set the light to blink"
	switch {
	case length == nil:
	case *length == 0:
		does = "turned the light off"
	default:
		does += " for " + plain.Duration(*length)
	}
	var results []string
	var errs []error
	ok := false
	for _, level := range levels {
		for _, r := range level {
			limited, cancel := context.WithTimeout(ctx, r.Policy.Session)
			untimed, e := blink(limited, r.Driver, length, permit)
			cancel()
			result := does
			if untimed && length != nil {
				result = "set the light to blink, but has no timer for it; turn the light off when you are done"
			}
			if e != nil {
				result = describe(e)
				errs = append(errs, e)
			}
			ok = ok || e == nil
			results = append(results, plain.Device(r.Name)+" "+result)
		}
	}
	detail = strings.Join(results, "; ")
	if !ok {
		return detail, &blinkError{detail, errors.Join(errs...)}
	}
	return detail, nil
}

// BlinkFor is the default duration of Blink, and IPMI's maximum. Without a duration, a BMC stops after 15
// s.
const BlinkFor = 255 * time.Second

// blink also reports whether the device took no duration.
func blink(ctx context.Context, d Driver, length *time.Duration, permit Permit) (untimed bool, err error) {
	asked := BlinkFor
	if length != nil {
		asked = *length
	}
	err = Light(ctx, d, asked, permit)
	if asked < time.Second || asked > BlinkFor || (!errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrRejected)) {
		return false, err
	}
	return true, d.Set(ctx, haven.ActionBlink, permit)
}

// blinkError has the errors of all devices.
type blinkError struct {
	detail string
	is     error
}

func (e *blinkError) Error() string { return e.detail }
func (e *blinkError) Unwrap() error { return e.is }
