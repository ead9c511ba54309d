package fencing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// Policy bounds a fence run on one device.
type Policy struct {
	// Confirmations is how many readings of "off" make a proof, at least 2.
	Confirmations int
	// Gap is the minimum time from the end of one such reading to the start of the next, at least 300 ms.
	// It is also the shortest polling interval.
	Gap time.Duration
	// Window is the maximum time between two of them; older ones do not count.
	Window time.Duration
	// Resend is the time after which a power command without effect is repeated. Slow BMCs take 4 to 10 s
	// to report off. A device that reports neither on nor off gets the same time before the first command.
	Resend time.Duration
	// Sends is how often the command is sent at most, at least 1.
	Sends int
	// Settle is how long the status may lag behind the last command.
	Settle time.Duration
	// RetryMin and RetryMax bound the growing pause after a failed session.
	RetryMin, RetryMax time.Duration
	// Session bounds one session, Total the whole run. Total must leave room
	// for all commands: Total >= Resend*(Sends-1) + Settle.
	Session, Total time.Duration
}

// DefaultPolicy requires two readings 300 ms apart, sends up to four commands 6 s apart, and allows one
// minute in all.
func DefaultPolicy() Policy {
	return Policy{
		Confirmations: 2,
		Gap:           300 * time.Millisecond,
		Window:        10 * time.Second,
		Resend:        6 * time.Second,
		Sends:         4,
		Settle:        20 * time.Second,
		RetryMin:      250 * time.Millisecond,
		RetryMax:      4 * time.Second,
		Session:       10 * time.Second,
		Total:         60 * time.Second,
	}
}

// Validate checks the relations between the values.
func (p Policy) Validate() error {
	switch {
	case p.Confirmations < 2:
		return fmt.Errorf("confirmations %d: want at least 2, because one reading is not a proof", p.Confirmations)
	case p.Gap < 300*time.Millisecond:
		return fmt.Errorf("gap %s: want at least 300ms between readings", p.Gap)
	case p.Window <= p.Gap:
		return fmt.Errorf("window %s: want more than the gap of %s", p.Window, p.Gap)
	case p.Sends < 1:
		return fmt.Errorf("sends %d: want at least 1", p.Sends)
	case p.RetryMin <= 0 || p.RetryMax < p.RetryMin:
		return fmt.Errorf("retry pauses %s to %s: want a positive, growing range", p.RetryMin, p.RetryMax)
	case p.Session <= 0 || p.Resend <= 0 || p.Settle <= 0:
		return errors.New("session, resend and settle must be positive")
	case p.Total < p.Resend*time.Duration(p.Sends-1)+p.Settle:
		return fmt.Errorf("total %s: want room for %d commands every %s and %s to settle", p.Total, p.Sends, p.Resend, p.Settle)
	}
	return nil
}

// Do is the kind of action that a Run requests from its caller.
type Do string

// The effects of a run.
const (
	DoRead Do = "read" // read the power state; answer with EventReading
	DoOff  Do = "off"  // send the power command; answer with EventCommand
	DoWait Do = "wait" // do nothing until Effect.Until; answer with EventTime
	DoStop Do = "stop" // finished; see Effect.Outcome
)

// Effect is the next action that the caller of Run.Step must carry out.
type Effect struct {
	Do      Do
	Until   time.Time
	Outcome Outcome
}

// EventKind names what happened to a run.
type EventKind string

// The inputs of a run.
const (
	EventStart   EventKind = "start"   // the first input
	EventReading EventKind = "reading" // a session is over: Reading and Err
	EventCommand EventKind = "command" // the command was accepted, or Err
	EventTime    EventKind = "time"    // the wait is over
	EventCancel  EventKind = "cancel"  // the caller gives up: Err
)

// Event is one input of a run.
type Event struct {
	Kind    EventKind
	Reading Reading
	Err     error
}

// Outcome is the result of a fence run.
type Outcome struct {
	// Proved is set if the device reported off as often as the policy requires. Whether that is a proof
	// about the host also depends on Trust.
	Proved bool
	// First and Last are the first and last of the readings that prove it.
	First, Last Reading
	// Completed means that the proof is an off command that ran to its end; see LevelDevice.Completion.
	Completed bool
	// Reason says why there is no proof. It completes a sentence about the device.
	Reason string
	// Err is the last error of a session, if that prevented the proof.
	Err error
	// Sent is how many power commands went out, or may have gone out. If it is
	// not zero the host may still go off after a run that proved nothing.
	Sent int
	// Sessions is how many sessions were tried.
	Sessions int
	// Steps is what was done and answered, oldest first, at most 64 lines (P9).
	Steps []string
}

// String completes a sentence about the device with the result of the run.
func (o Outcome) String() string {
	if o.Completed {
		return "completed the power-off"
	}
	if o.Proved {
		return `reports "off"`
	}
	return o.Reason
}

const (
	stepsMax   = 64               // lines kept of a run
	deniedMax  = 2                // refusals of the credentials in a row before a run gives up
	notYetMax  = 10 * time.Second // how long a run tolerates ErrNotYet
	pollSlow   = time.Second
	pollSlowBy = 4 // polls slow down to a quarter of the time since the last command
)

// Run is one attempt to power off a host through one device and to confirm that it is off. It is
// a pure state machine, driven by Step.
//
// It reads the power state first, and sends no command if the host is already off or the device
// does not answer. An error, a timeout or an accepted command never counts as "off".
type Run struct {
	policy      Policy
	start       time.Time
	offReadings streak

	sends           int
	lastSend        time.Time
	prevSend        time.Time // the one before
	sessions        int
	failures        int       // sessions that failed in a row
	deniedReadings  int       // consecutive readings with a permanent error
	noStateSince    time.Time // since when it answers neither on nor off, or zero
	refusedCommands int       // commands with a permanent error
	postponedSince  time.Time // since when the permit has returned ErrNotYet, or zero
	lastErr         error
	steps           []string
	skipped         int
	outcome         *Outcome
}

// NewRun makes a run. The policy must be valid.
func NewRun(p Policy) *Run {
	return &Run{policy: p, offReadings: streak{gap: p.Gap, window: p.Window}}
}

// Step takes what happened at now and returns what is to be done. After DoStop
// it returns the same outcome forever.
func (r *Run) Step(now time.Time, ev Event) Effect {
	if r.outcome != nil {
		return Effect{Do: DoStop, Outcome: *r.outcome}
	}
	if r.start.IsZero() {
		r.start = now
	}
	switch ev.Kind {
	case EventStart:
		return r.read()
	case EventTime:
		if r.timedOut(now) {
			return r.stop(now, "did not report off in time")
		}
		return r.read()
	case EventReading:
		return r.onReading(now, ev)
	case EventCommand:
		return r.onCommand(now, ev.Err)
	case EventCancel:
		r.lastErr = ev.Err
		return r.stop(now, "had not reported off when fencing was cancelled")
	}
	return r.stop(now, fmt.Sprintf("failed (unexpected event %q)", ev.Kind))
}

func (r *Run) onReading(now time.Time, ev Event) Effect {
	r.sessions++
	err := ev.Err
	if err == nil && ev.Reading.State != haven.PowerOff && ev.Reading.State != haven.PowerOn {
		err = ErrNoState
	}
	switch {
	case errors.Is(err, ErrNoState):
		return r.onNoState(now, err)
	case err != nil:
		return r.onFailure(now, err)
	}
	r.note(now, ev.Reading.String())
	r.failures, r.deniedReadings, r.noStateSince = 0, 0, time.Time{}
	r.offReadings.push(ev.Reading)
	switch {
	case r.offReadings.count >= r.policy.Confirmations:
		r.outcome = &Outcome{Proved: true, First: r.offReadings.first, Last: r.offReadings.last}
		return r.finish()
	case r.timedOut(now):
		return r.stop(now, "did not report off in time")
	case ev.Reading.State == haven.PowerOff:
		// One "off" is not a proof, but needs no command either.
		return r.wait(now, ev.Reading.Finish.Add(r.policy.Gap).Sub(now))
	}
	if r.sends == 0 {
		return r.send(now, r.policy.Resend)
	}
	return r.send(now, now.Sub(r.lastSend))
}

// onNoState handles a device that reports neither on nor off. It may be powering off, so it gets
// Policy.Resend to finish. It may also stay like that while the host runs, so commands then follow as
// usual.
func (r *Run) onNoState(now time.Time, err error) Effect {
	r.failures, r.deniedReadings, r.lastErr = 0, 0, err
	r.note(now, "reading: "+err.Error())
	if r.noStateSince.IsZero() {
		r.noStateSince = now
	}
	if r.timedOut(now) {
		return r.stop(now, describe(err))
	}
	return r.send(now, now.Sub(later(r.noStateSince, r.lastSend)))
}

// send decides whether to send a command, wait or give up on a host that is not off. since is the time
// since the last command or the first unclear reading.
func (r *Run) send(now time.Time, since time.Duration) Effect {
	switch {
	case r.refusedCommands >= deniedMax:
		return r.stop(now, "rejected the command")
	case since >= r.policy.Resend && r.sends < r.policy.Sends:
		r.sends++
		r.prevSend, r.lastSend = r.lastSend, now
		r.note(now, fmt.Sprintf("sending power off, %d of at most %d", r.sends, r.policy.Sends))
		return Effect{Do: DoOff}
	case r.sends >= r.policy.Sends && since >= r.policy.Settle && !r.noStateSince.IsZero():
		return r.stop(now, describe(cmp.Or(r.lastErr, ErrNoState)))
	case r.sends >= r.policy.Sends && since >= r.policy.Settle:
		return r.stop(now, "was sent the power-off, but still reports on")
	}
	pause := min(max(r.policy.Gap, since/pollSlowBy), pollSlow)
	return r.wait(now, pause)
}

func (r *Run) onCommand(now time.Time, err error) Effect {
	r.sessions++
	switch {
	case errors.Is(err, ErrNotPermitted):
		return r.onRefusal(now, err)
	case errors.Is(err, ErrAuth), errors.Is(err, ErrUnsupported):
		r.refusedCommands++
	}
	r.postponedSince = time.Time{}
	// Only a reading shows the effect: the command may have worked although its answer was lost.
	switch {
	case r.timedOut(now):
		return r.stop(now, "did not report off in time")
	case err == nil:
		r.lastErr = nil // An earlier "not yet" is no reason to give up after this.
		r.note(now, "power off accepted")
		return r.read()
	}
	r.lastErr = err
	r.note(now, "power off: "+err.Error())
	return r.wait(now, r.policy.Gap)
}

// onRefusal handles a command that was not permitted, and so not sent. After a temporary refusal it is
// tried again following the next reading.
func (r *Run) onRefusal(now time.Time, err error) Effect {
	r.sends--
	r.lastSend, r.lastErr = r.prevSend, err
	if !errors.Is(err, ErrNotYet) {
		return r.stop(now, describeWithdrawn(err))
	}
	if r.postponedSince.IsZero() {
		r.postponedSince = now
	}
	if now.Sub(r.postponedSince) >= notYetMax || r.timedOut(now) {
		return r.stop(now, describeWithdrawn(err))
	}
	r.note(now, "power off: "+err.Error())
	return r.wait(now, pollSlow)
}

func (r *Run) onFailure(now time.Time, err error) Effect {
	r.failures++
	r.lastErr = err
	r.note(now, "reading failed: "+err.Error())
	if errors.Is(err, ErrAuth) || errors.Is(err, ErrUnsupported) {
		r.deniedReadings++
	} else {
		r.deniedReadings = 0
	}
	switch {
	case r.deniedReadings >= deniedMax:
		return r.stop(now, describe(err))
	case r.timedOut(now):
		return r.stop(now, "did not report off in time")
	}
	pause := r.policy.RetryMax
	if shift := r.failures - 1; shift < 16 {
		pause = min(pause, r.policy.RetryMin<<shift)
	}
	return r.wait(now, pause)
}

// wait pauses, but not past the end of the run.
func (r *Run) wait(now time.Time, d time.Duration) Effect {
	left := r.start.Add(r.policy.Total).Sub(now)
	return Effect{Do: DoWait, Until: now.Add(max(0, min(d, left)))}
}

func (r *Run) read() Effect { return Effect{Do: DoRead} }

func (r *Run) timedOut(now time.Time) bool { return now.Sub(r.start) >= r.policy.Total }

func (r *Run) stop(now time.Time, reason string) Effect {
	switch {
	case r.lastErr == nil, errors.Is(r.lastErr, context.Canceled):
	case errors.Is(r.lastErr, ErrNotPermitted):
		reason = describeWithdrawn(r.lastErr)
	case r.failures > 0 || r.refusedCommands > 0:
		reason = describe(r.lastErr)
	}
	r.note(now, "giving up: the device "+reason)
	r.outcome = &Outcome{Reason: reason, Err: r.lastErr}
	return r.finish()
}

func (r *Run) finish() Effect {
	r.outcome.Sent, r.outcome.Sessions = r.sends, r.sessions
	if r.skipped > 0 {
		r.steps = append(r.steps, fmt.Sprintf("… and %d more steps", r.skipped))
	}
	r.outcome.Steps = r.steps
	return Effect{Do: DoStop, Outcome: *r.outcome}
}

func (r *Run) note(now time.Time, what string) {
	if len(r.steps) >= stepsMax-1 {
		r.skipped++
		return
	}
	r.steps = append(r.steps, fmt.Sprintf("+%s %s", now.Sub(r.start).Round(time.Millisecond), what))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
