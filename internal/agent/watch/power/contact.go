package power

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// Contacts records the result of the latest exchange with each fence device, whether a test, a reading or
// part of a fence. No proof depends on it.
type Contacts struct {
	mu   sync.Mutex
	last map[string]Contact // by device key
}

// Contact is the result of one exchange with a device.
type Contact struct {
	At    time.Time // when it ended
	State haven.PowerState
	err   error
	took  time.Duration
	// pendingSince is when the first reading after this exchange began, or zero if none has begun.
	pendingSince time.Time
	// gaps tracks the periods in which the device did not answer. It is carried over to the next Contact.
	gaps gaps
}

// answerTimeout is how long a reading may stay unanswered before the device counts as unresponsive.
const answerTimeout = 8 * time.Second

func (c Contact) overdue() bool {
	return !c.pendingSince.IsZero() && time.Since(c.pendingSince) >= answerTimeout
}

// disproves reports whether this exchange shows that an earlier failure is over. A successful reading shows
// that the device is reachable and accepts the login, but not that the account may switch power.
func (c Contact) disproves(f fencing.Failure) bool {
	return c.err == nil && (f == fencing.FailureUnreachable || f == fencing.FailureAuth)
}

// recordRequest records that a reading begins.
func (c *Contacts) recordRequest(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last, ok := c.last[key]; ok && last.pendingSince.IsZero() {
		last.pendingSince = time.Now()
		last.gaps.asked(last.pendingSince)
		c.last[key] = last
	}
}

// Set records an exchange, unless a later one is already recorded.
func (c *Contacts) Set(key string, is Contact) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[string]Contact{}
	}
	if is.At.Before(c.last[key].At) {
		return
	}
	is.gaps = c.last[key].gaps
	// A fence program's failure does not show whether its device answered.
	if failure := fencing.FailureOf(is.err); failure == fencing.FailureUnreachable || failure == fencing.FailureOther {
		is.gaps.asked(is.At)
	} else {
		is.gaps.answered(is.At, is.took)
	}
	c.last[key] = is
}

func (c *Contacts) forget(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.last, key)
}

func (c *Contacts) get(key string) Contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last[key]
}

// recordAnswer records a reading that succeeded.
func (c *Contacts) recordAnswer(key string, r fencing.Reading) {
	c.Set(key, Contact{At: r.Finish, State: r.State, took: r.Finish.Sub(r.Start)})
}

// recordFailure records a failed exchange, unless this agent cancelled it.
func (c *Contacts) recordFailure(key string, err error) {
	if !errors.Is(err, context.Canceled) && !errors.Is(err, fencing.ErrOursIsAtIt) && !errors.Is(err, ErrReplaced) {
		is := Contact{At: time.Now(), State: haven.PowerUnknown, err: err}
		if asked := c.get(key).pendingSince; !asked.IsZero() {
			is.took = is.At.Sub(asked)
		}
		c.Set(key, is)
	}
}

// AnswersSince reports whether a host has a fencing level whose devices have all answered since the given
// time, and have not failed afterwards. A device with [Device.Completion] is not polled, so it counts as
// answering until it fails.
func (p *Readings) AnswersSince(host haven.HostID, since time.Time) bool {
	silent := func(d Device) bool {
		c := p.Contacts.get(d.Key)
		return c.err != nil || (d.Completion == 0 && (c.overdue() || c.At.IsZero() || c.At.Before(since)))
	}
	return slices.ContainsFunc(p.layout.Load().levels[host], func(level []Device) bool { return !slices.ContainsFunc(level, silent) })
}

// whyOutdated returns why a reading no longer shows the host's power state, or an empty string. silentSince
// is when the host stopped responding, or zero if it responds.
func (p *Readings) whyOutdated(key string, state haven.PowerState, read, silentSince time.Time) string {
	c := p.Contacts.get(key)
	if c.overdue() {
		return "it does not answer"
	}
	if c.err != nil && c.At.After(read) {
		return "the last attempt to read it failed (" + string(fencing.FailureOf(c.err)) + ")"
	}
	if state == haven.PowerOn && read.Before(silentSince) {
		return "it has not answered since the host stopped responding"
	}
	return ""
}

// PowerView returns a host's power state for display: the latest reading that is still valid.
func (p *Readings) PowerView(host haven.HostID, now, silentSince time.Time) client.PathView {
	p.mu.Lock()
	all := p.readings[host] // More are appended, and none is ever changed.
	p.mu.Unlock()
	v := client.PathView{State: string(haven.PowerUnknown), Why: "not read yet"}
	for i, r := range slices.Backward(all) {
		age := client.MillisOf(now.Sub(r.Finish))
		if slices.ContainsFunc(all[i+1:], func(later Reading) bool { return later.Device == r.Device }) {
			continue
		}
		why := p.whyOutdated(r.Device, r.State, r.Finish, silentSince)
		if why == "" {
			return client.PathView{State: string(r.State), Age: age, Why: r.Device}
		}
		if i == len(all)-1 {
			v.Age, v.Why = age, r.Device+" last reported "+string(r.State)+"; "+why
		}
	}
	return v
}

// updateDevice updates a device's last test result with any later exchange.
func (p *Readings) updateDevice(w *client.DeviceStatus, key string, now time.Time) {
	c := p.Contacts.get(key)
	if w.Tested.IsZero() || !c.At.After(w.Tested) {
		return
	}
	w.Power = c.State
	if c.disproves(fencing.Failure(w.Failed)) {
		w.Failed, w.Detail = "", ""
		w.Tested, w.Since, w.Age = c.At, c.At, client.MillisOf(now.Sub(c.At))
	}
	if c.err != nil && w.Failed == "" {
		text := fencing.Explain(c.err)
		w.NewPin = fencing.PresentedPin(c.err)
		w.Failed, w.Detail = string(fencing.FailureOf(c.err)), plain.Clip(text, MaxDetail)
		w.Tested, w.Since, w.Age, w.Took = c.At, c.At, client.MillisOf(now.Sub(c.At)), client.MillisOf(c.took)
	}
}
