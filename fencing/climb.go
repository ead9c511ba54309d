package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// ClimbPolicy configures an escalation through a host's fencing levels (see Climb). It limits
// the joint check, in which all devices of a level are read at once to confirm that all are off.
type ClimbPolicy struct {
	// Window is the maximum time from the start of a check's first reading to the end of its last. Only
	// readings within it count as simultaneous.
	Window time.Duration
	// Gap is the pause between two checks.
	Gap time.Duration
	// Looks is the maximum number of checks per level.
	Looks int
	// Returns is how often a device that came back is powered off again, at most.
	Returns int
}

// DefaultClimbPolicy allows five checks per level, each within the window of a Run, and two more runs for
// devices that come back on.
func DefaultClimbPolicy() ClimbPolicy {
	return ClimbPolicy{Window: DefaultPolicy().Window, Gap: time.Second, Looks: 5, Returns: 2}
}

// Validate checks the values.
func (p ClimbPolicy) Validate() error {
	if p.Window <= 0 || p.Gap <= 0 || p.Looks < 1 || p.Returns < 0 {
		return errors.New("escalation policy: window, gap and looks must be positive")
	}
	return nil
}

// ClimbDo names the next action of an escalation.
type ClimbDo string

// The actions of an escalation.
const (
	ClimbFence ClimbDo = "fence" // run each of Devices, all at once; answer with ClimbFenced
	ClimbLook  ClimbDo = "look"  // read each of Devices once, all at once; answer with ClimbLooked
	ClimbWait  ClimbDo = "wait"  // do nothing until Until; answer with ClimbTime
	ClimbStop  ClimbDo = "stop"  // finished; see Outcome
)

// ClimbEffect is the next action of an escalation, on devices of one level.
type ClimbEffect struct {
	Do      ClimbDo
	Level   int   // from 0
	Devices []int // of the level, from 0
	Until   time.Time
	Outcome ClimbOutcome
}

// ClimbEventKind names an input of an escalation.
type ClimbEventKind string

// The inputs of an escalation.
const (
	ClimbStart  ClimbEventKind = "start"
	ClimbFenced ClimbEventKind = "fenced" // the runs are over: Words
	ClimbLooked ClimbEventKind = "looked" // the readings are over: Words
	ClimbTime   ClimbEventKind = "time"   // the wait is over
	ClimbCancel ClimbEventKind = "cancel" // the caller gives up: Err
	ClimbVoid   ClimbEventKind = "void"   // other evidence contradicts the proof just returned: Err
)

// Word is one fence device's result for one action of an escalation: a power-off run or a reading.
type Word struct {
	// Run is the result of ClimbFence.
	Run Outcome
	// Reading and Err are the result of ClimbLook.
	Reading Reading
	Err     error
	// Distrust is why the device's "off" is not a proof, or empty if it is one.
	Distrust string
}

// ClimbEvent is one input of an escalation. Words are in the order of the effect's devices.
type ClimbEvent struct {
	Kind  ClimbEventKind
	Words []Word
	Err   error
}

// ClimbOutcome is the result of an escalation.
type ClimbOutcome struct {
	// Proved is set if all devices of one level reported off at the same time.
	Proved bool
	// Since is when the level's final readings began. An "on" that was requested then or later is newer
	// than the proof, even if the escalation was still running.
	Since time.Time
	// Level is the one that proved it, or the last that was tried, from 0.
	Level int
	// Detail lists each device's result, level by level.
	Detail string
	// Err is the last error of a device, if nothing is proved.
	Err error
	// Sent is how many power commands went out, or may have gone out.
	Sent int
}

// Climb escalates once through the fencing levels of one host. It is a pure state machine, driven by Step.
// A level proves the host off when each of its devices was confirmed off, and a joint check then found all
// of them off: of two power supplies that were switched off in turn, one may have come back on. If a level
// fails, the next is tried. It sends no command but "off".
type Climb struct {
	policy ClimbPolicy
	names  [][]string

	level    int
	results  []string  // of the level's devices
	guid     []GUID    // from their last "off" reading
	since    time.Time // when the last of them was proved off
	pending  []int     // devices of the effect that is under way
	state    ClimbDo   // of that effect
	checks   int       // joint checks at this level
	refenced int       // devices fenced again at this level
	history  []string  // of the levels that failed
	sent     int
	lastErr  error
	outcome  *ClimbOutcome
}

// NewClimb returns an escalation through the named devices. There must be at least one level, each with at
// least one device, and the policy must be valid.
func NewClimb(p ClimbPolicy, names [][]string) *Climb {
	return &Climb{policy: p, names: names}
}

// Step takes what happened at now and returns what is to be done. After ClimbStop
// it returns the same outcome forever, unless ClimbVoid withdraws a proof: then the
// next level is tried.
func (c *Climb) Step(now time.Time, ev ClimbEvent) ClimbEffect {
	switch {
	case c.outcome != nil && c.outcome.Proved && ev.Kind == ClimbVoid:
		c.outcome, c.history, c.lastErr = nil, c.history[:len(c.history)-1], ev.Err
		return c.failLevel(fmt.Sprintf("not accepted as proof: %v", ev.Err))
	case c.outcome != nil:
		return ClimbEffect{Do: ClimbStop, Level: c.level, Outcome: *c.outcome}
	case ev.Kind == ClimbStart && c.state == "":
		return c.startLevel(0)
	case ev.Kind == ClimbCancel:
		c.lastErr = ev.Err
		return c.stop("cancelled")
	case ev.Kind == ClimbFenced && c.state == ClimbFence && len(ev.Words) == len(c.pending):
		return c.onFenced(now, ev.Words)
	case ev.Kind == ClimbLooked && c.state == ClimbLook && len(ev.Words) == len(c.pending):
		return c.onChecked(now, ev.Words)
	case ev.Kind == ClimbTime && c.state == ClimbWait:
		return c.check()
	}
	return c.stop(fmt.Sprintf("unexpected event %q", ev.Kind))
}

// startLevel begins a level with a run of each of its devices.
func (c *Climb) startLevel(level int) ClimbEffect {
	if level >= len(c.names) {
		return c.stop("")
	}
	n := len(c.names[level])
	c.level, c.checks, c.refenced, c.since = level, 0, 0, time.Time{}
	c.results, c.guid = make([]string, n), make([]GUID, n)
	return c.fence(allIndexes(n))
}

func allIndexes(n int) []int {
	list := make([]int, n)
	for i := range list {
		list[i] = i
	}
	return list
}

func (c *Climb) fence(devices []int) ClimbEffect {
	c.state, c.pending = ClimbFence, devices
	return ClimbEffect{Do: ClimbFence, Level: c.level, Devices: devices}
}

func (c *Climb) check() ClimbEffect {
	c.checks++
	c.state, c.pending = ClimbLook, allIndexes(len(c.results))
	return ClimbEffect{Do: ClimbLook, Level: c.level, Devices: c.pending}
}

// onFenced handles the results of the runs. The level fails unless all confirmed their device off.
func (c *Climb) onFenced(now time.Time, results []Word) ClimbEffect {
	ok := true
	for k, i := range c.pending {
		w := results[k]
		c.sent += w.Run.Sent
		c.results[i], c.guid[i] = w.Run.String(), w.Run.Last.GUID
		switch {
		case errors.Is(w.Run.Err, ErrNotPermitted):
			c.lastErr = w.Run.Err
			c.history = append(c.history, c.summary())
			return c.stop("")
		case !w.Run.Proved:
			ok = false
			c.lastErr = w.Run.Err
		case w.Distrust != "":
			ok = false
			c.results[i] += ", but it is not trusted: " + w.Distrust
		}
	}
	if !ok {
		return c.failLevel("")
	}
	c.since = now
	if len(c.results) == 1 {
		return c.prove(results[0].Run.Last.Start)
	}
	return c.check()
}

// onChecked evaluates a joint check of the level's devices.
func (c *Climb) onChecked(now time.Time, results []Word) ClimbEffect {
	var back []int
	ok := true
	first, last := results[0].Reading.Start, results[0].Reading.Finish
	for i, w := range results {
		r := w.Reading
		if r.Start.Before(first) {
			first = r.Start
		}
		last = later(last, r.Finish)
		switch {
		case w.Err != nil || (r.State != haven.PowerOn && r.State != haven.PowerOff):
			ok = false
			c.lastErr = w.Err
			c.results[i] = `reports "off", but could not be read at the same time as the others`
			if w.Err != nil {
				c.results[i] += ": it " + describe(w.Err)
			}
		case r.State == haven.PowerOn:
			back = append(back, i)
			c.results[i] = `reported "off", then "on" again`
		case w.Distrust != "":
			c.results[i] = `reports "off", but it is not trusted: ` + w.Distrust
			return c.failLevel("")
		case c.guid[i] != "" && r.GUID != "" && c.guid[i] != r.GUID:
			c.results[i] = `reports "off", but its identity has changed`
			return c.failLevel("")
		default:
			ok = ok && !r.Start.Before(c.since)
			c.results[i] = `reports "off" at the same time as the others`
		}
	}
	switch {
	case len(back) > 0 && c.refenced+len(back) > c.policy.Returns:
		return c.failLevel("")
	case len(back) > 0:
		c.refenced += len(back)
		return c.fence(back)
	case ok && last.Sub(first) <= c.policy.Window:
		return c.prove(first)
	case c.checks >= c.policy.Looks:
		return c.failLevel("the devices did not report off at the same time")
	}
	c.state = ClimbWait
	return ClimbEffect{Do: ClimbWait, Level: c.level, Until: now.Add(c.policy.Gap)}
}

// summary describes the results of the current level's devices.
func (c *Climb) summary() string {
	var results []string
	for i, s := range c.results {
		if s != "" {
			results = append(results, plain.Device(c.names[c.level][i])+" "+s)
		}
	}
	text := strings.Join(results, "; ")
	if len(c.names) > 1 {
		text = fmt.Sprintf("level %d: %s", c.level+1, text)
	}
	return text
}

func (c *Climb) prove(since time.Time) ClimbEffect {
	c.history = append(c.history, c.summary())
	c.outcome = &ClimbOutcome{Proved: true, Since: since, Level: c.level, Detail: strings.Join(c.history, "; "), Sent: c.sent}
	return ClimbEffect{Do: ClimbStop, Level: c.level, Outcome: *c.outcome}
}

// failLevel ends a level, and goes on to the next one.
func (c *Climb) failLevel(why string) ClimbEffect {
	text := c.summary()
	if why != "" {
		text += "; " + why
	}
	c.history = append(c.history, text)
	if c.level+1 >= len(c.names) {
		return c.stop("")
	}
	return c.startLevel(c.level + 1)
}

func (c *Climb) stop(why string) ClimbEffect {
	if why != "" {
		if text := c.summary(); c.state != "" && text != "" {
			c.history = append(c.history, text)
		}
		if c.lastErr != nil && !errors.Is(c.lastErr, context.Canceled) {
			why += ": " + plain.Error(c.lastErr)
		}
		c.history = append(c.history, why)
	}
	c.outcome = &ClimbOutcome{Level: c.level, Detail: strings.Join(c.history, "; "), Err: c.lastErr, Sent: c.sent}
	return ClimbEffect{Do: ClimbStop, Level: c.level, Outcome: *c.outcome}
}

// LevelDevice is one device of a fencing level.
type LevelDevice struct {
	Name   string
	Driver Driver // from Gate.Fence
	Policy Policy
	// Trusted reports whether a series of "off" readings that began with first may be a proof, and if not,
	// why. It must not block.
	Trusted func(first Reading) (ok bool, why string)
	// Read receives the readings that confirm a power state. It must not block.
	Read func(Reading)
	Log  *slog.Logger
	// Confirm, if set, is called when the device's level was shown off, with
	// ClimbOutcome.Since. An error voids that proof, and the next level is tried.
	Confirm func(ctx context.Context, since time.Time) error
	// Completion, if not zero, means that only an off command that ran to its end proves
	// the device off, and limits how long that may take. Its status is not read.
	Completion time.Duration
	// OnAtBoot means that only the host itself may switch the device on: TurnOn skips it.
	OnAtBoot bool
}

// ExecuteClimb runs one escalation, with the devices of a level in parallel. It checks the permit right
// before each power command, and a refusal ends the escalation.
func ExecuteClimb(ctx context.Context, p ClimbPolicy, levels [][]LevelDevice, permit Permit) (ClimbOutcome, error) {
	if err := p.Validate(); err != nil {
		return ClimbOutcome{}, err
	}
	names := make([][]string, len(levels))
	for l, level := range levels {
		for _, r := range level {
			if err := r.Policy.Validate(); err != nil {
				return ClimbOutcome{}, fmt.Errorf("fence policy of %s: %w", r.Name, err)
			}
			names[l] = append(names[l], r.Name)
		}
		if len(level) == 0 {
			return ClimbOutcome{}, fmt.Errorf("level %d has no device", l+1)
		}
	}
	climb := NewClimb(p, names)
	ev := ClimbEvent{Kind: ClimbStart}
	for {
		if err := ctx.Err(); err != nil && ev.Kind != ClimbFenced && ev.Kind != ClimbLooked && ev.Kind != ClimbVoid {
			ev = ClimbEvent{Kind: ClimbCancel, Err: err}
		}
		eff := climb.Step(time.Now(), ev)
		switch eff.Do {
		case ClimbStop:
			contrary := confirm(ctx, levels, eff.Outcome)
			if contrary == nil {
				return eff.Outcome, nil
			}
			ev = ClimbEvent{Kind: ClimbVoid, Err: contrary}
		case ClimbFence:
			ev = ClimbEvent{Kind: ClimbFenced, Words: inParallel(eff, levels, func(r LevelDevice) Word { return r.run(ctx, permit) })}
		case ClimbLook:
			ev = ClimbEvent{Kind: ClimbLooked, Words: inParallel(eff, levels, func(r LevelDevice) Word { return r.check(ctx) })}
		case ClimbWait:
			waitUntil(ctx, eff.Until)
			ev = ClimbEvent{Kind: ClimbTime}
		}
	}
}

// confirm returns what contradicts the outcome, if that is a proof.
func confirm(ctx context.Context, levels [][]LevelDevice, out ClimbOutcome) error {
	if !out.Proved {
		return nil
	}
	for _, r := range levels[out.Level] {
		if r.Confirm == nil {
			continue
		}
		if err := r.Confirm(ctx, out.Since); err != nil {
			return err
		}
	}
	return nil
}

// inParallel calls do for each device of the effect concurrently.
func inParallel(eff ClimbEffect, levels [][]LevelDevice, do func(LevelDevice) Word) []Word {
	results := make([]Word, len(eff.Devices))
	var wg sync.WaitGroup
	for k, i := range eff.Devices {
		wg.Go(func() { results[k] = do(levels[eff.Level][i]) })
	}
	wg.Wait()
	return results
}

func (r LevelDevice) run(ctx context.Context, permit Permit) Word {
	if r.Completion > 0 {
		return r.fenceByCompletion(ctx, permit)
	}
	out, err := Execute(ctx, r.Driver, r.Policy, permit, r.Log)
	if err != nil {
		out = Outcome{Reason: err.Error(), Err: err}
	}
	if !out.Proved {
		return Word{Run: out}
	}
	r.Read(out.First)
	r.Read(out.Last)
	return Word{Run: out, Distrust: r.distrustReason(out.First)}
}

func (r LevelDevice) check(ctx context.Context) Word {
	if r.Completion > 0 { // Its off has completed, or the level would have failed.
		return Word{Reading: offAt(time.Now())}
	}
	ev := readPower(ctx, r.Driver, r.Policy.Session)
	w := Word{Reading: ev.Reading, Err: ev.Err}
	if ev.Err == nil {
		r.Read(ev.Reading)
		w.Distrust = r.distrustReason(ev.Reading)
	}
	return w
}

func (r LevelDevice) distrustReason(first Reading) string {
	if ok, why := r.Trusted(first); !ok {
		return why
	}
	return ""
}
