package sim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/config"
)

// BMC simulates a machine's management controller, which has standby power unless the mains fail. With
// outlet set it simulates a PDU outlet instead, which switches and reports on only one of the machine's
// power supplies.
type BMC struct {
	h      *Host
	guid   fencing.GUID
	outlet bool

	mu       sync.Mutex
	dark     bool             // has no standby power
	dead     bool             // does not answer
	lies     haven.PowerState // if set, reported instead of the real state
	lag      time.Duration    // its power reading is this old
	takes    time.Duration    // duration of a session
	acts     time.Duration    // delay between a command and its effect
	ignores  int              // number of power-off commands to accept and ignore
	refuses  error            // if set, every session fails with this error
	instead  *BMC             // the BMC that has taken over its address
	next     *BMC             // the BMC that takes its address right before the next command
	history  []powerMark
	password string // the required password; empty accepts any
	// miscabled counts the active faults that connect an outlet to the wrong machine, or that keep a BMC
	// working meanwhile; see Miscable.
	miscabled int
	// hiddenFrom are the hosts that have no route to it.
	hiddenFrom []*Host
}

// powerMark is a change of a chassis' power.
type powerMark struct {
	at time.Time
	on bool
}

// Latencies of a healthy BMC.
const (
	bmcSessionTime  = 60 * time.Millisecond
	bmcCommandDelay = 700 * time.Millisecond
)

func newBMC(h *Host, n int) *BMC {
	return &BMC{h: h, guid: fencing.GUID(fmt.Sprintf("%032x", n+1)), takes: bmcSessionTime, acts: bmcCommandDelay}
}

// newOutlet returns a PDU outlet for h that is switched on.
func newOutlet(h *Host) *BMC {
	b := &BMC{h: h, outlet: true, takes: bmcSessionTime, acts: bmcCommandDelay}
	b.recordPower(true)
	return b
}

// on reports whether an outlet is switched on.
func (b *BMC) on() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.history[len(b.history)-1].on
}

// Switch switches an outlet on or off. The machine and its BMC lose power when the last outlet goes off,
// and boot when the first comes on.
func (b *BMC) Switch(on bool) {
	h := b.h
	h.c.recordFault(!on, h, fmt.Sprintf("an outlet is switched, on: %v", on))
	b.recordPower(on)
	switch {
	case b.isMiscabled():
	case on:
		h.PowerOn()
	case !slices.ContainsFunc(h.Outlets, (*BMC).on):
		h.PowerOff(true)
	}
}

// plugIn switches a machine's outlets on if all of them are off, so that it can boot.
func (h *Host) plugIn() {
	if slices.ContainsFunc(h.Outlets, (*BMC).on) {
		return
	}
	for _, b := range h.Outlets {
		b.recordPower(true)
	}
}

// recordPower appends a power state to the history, from which lagging readings are served.
func (b *BMC) recordPower(on bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.history = append(b.history, powerMark{time.Now(), on})
	if len(b.history) > 64 {
		b.history = slices.Clone(b.history[32:])
	}
}

// answers reports whether the BMC has power and a network.
func (b *BMC) answers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.dark && !b.dead && !b.h.c.s.NoBMCs
}

// change calls f with the BMC's lock held.
func (b *BMC) change(f func(b *BMC)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b)
}

// repair clears the BMC's faults. It does not restore lost power.
func (b *BMC) repair() {
	b.change(func(b *BMC) {
		b.dead, b.lies, b.lag, b.takes, b.acts, b.ignores = false, "", 0, bmcSessionTime, bmcCommandDelay, 0
		b.refuses, b.instead, b.next = nil, nil, nil
	})
}

// SwapAtCommand gives the address of a host's BMC to that of another host, between the last reading
// and the next command.
func (c *Cluster) SwapAtCommand(h, other *Host) {
	c.recordFault(true, h, "before the next command, the address of its BMC goes to that of "+string(other.ID))
	h.BMC.change(func(b *BMC) { b.next = other.BMC })
}

// says returns the power state that the BMC reports, which may be false or outdated.
func (b *BMC) says(now time.Time) haven.PowerState {
	if b.truthful() {
		return b.truth()
	}
	if b.lies != "" {
		return b.lies
	}
	on := false
	for _, m := range b.history {
		if now.Sub(m.at) >= b.lag {
			on = m.on
		}
	}
	if on {
		return haven.PowerOn
	}
	return haven.PowerOff
}

// driver is the fencing driver through which one agent process uses a BMC.
type driver struct {
	b        *BMC
	l        *processRun
	password *config.SecretFile // nil unless it is a named secret
}

var _ fencing.Driver = driver{}

// reached returns a driver for the BMC that currently answers at the address.
func (d driver) reached() driver {
	d.b.mu.Lock()
	defer d.b.mu.Unlock()
	if d.b.truthful() {
		return d
	}
	return driver{cmp.Or(d.b.instead, d.b), d.l, d.password}
}

// session simulates a login. If the BMC is dead, unpowered or unreachable, the login times out.
func (d driver) session(ctx context.Context) error {
	if err := d.l.gate(ctx); err != nil {
		return err
	}
	d.b.mu.Lock()
	takes, silent, refuses := d.b.takes, d.b.dead || d.b.dark || slices.Contains(d.b.hiddenFrom, d.l.h), d.b.refuses
	if d.b.truthful() {
		takes, silent, refuses = bmcSessionTime, d.b.dark, nil
	}
	demanded := d.b.password
	d.b.mu.Unlock()
	if demanded != "" && !d.knows(demanded) {
		refuses = fencing.ErrAuth
	}
	if silent || d.l.h.c.isCutFromBMCs(d.l.h) {
		takes = time.Hour
	}
	if err := d.l.pass(ctx, takes); err != nil {
		return fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
	}
	return refuses
}

func (d driver) knows(password string) bool {
	if d.password == nil {
		return false
	}
	text, _ := d.password.Text()
	return text == password
}

// Power reads the chassis' power.
func (d driver) Power(ctx context.Context) (fencing.Reading, error) {
	d = d.reached()
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	err := d.session(ctx)
	r.Finish = time.Now()
	if err != nil {
		return r, err
	}
	d.b.mu.Lock()
	defer d.b.mu.Unlock()
	r.State, r.GUID = d.b.says(r.Finish), d.b.guid
	if r.State == haven.PowerOn && d.b.truth() == haven.PowerOff && d.b.h.broken.Load() {
		d.b.h.c.latent("a fence device reads on for a host that is off")
	}
	if r.State == haven.PowerOff {
		d.l.h.c.trace.add(Event{At: d.l.h.c.Now(), What: BMCReadOff, Host: d.b.h.ID, By: d.l.h.ID, Text: "its BMC says off"})
	}
	return r, nil
}

// Identity reads the BMC's GUID.
func (d driver) Identity(ctx context.Context) (fencing.GUID, error) {
	d = d.reached()
	if err := d.session(ctx); err != nil {
		return "", err
	}
	return d.b.guid, nil
}

// Set sends a power command.
func (d driver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	d.b.change(func(b *BMC) { b.instead, b.next = cmp.Or(b.next, b.instead), nil })
	d = d.reached()
	if err := d.session(ctx); err != nil {
		return err
	}
	if err := fencing.CheckDevice(ctx, d.b.guid); err != nil {
		return err
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	if d.l.dead() {
		return errGone
	}
	h := d.b.h
	switch action {
	case haven.ActionOff:
	case haven.ActionOn:
		h.c.emit(Event{What: BMCOn, Host: h.ID, By: d.l.h.ID, Boot: h.Boot(), Text: "power-on command"})
		h.c.After(bmcCommandDelay, d.b.turnOn)
		return nil
	case haven.ActionBlink:
		h.c.emit(Event{What: BMCBlinks, Host: h.ID, By: d.l.h.ID, Text: "its identify light blinks"})
		return nil
	case haven.ActionNone, haven.ActionReboot, haven.ActionStatus, haven.ActionTest:
		fallthrough
	default:
		return fencing.ErrUnsupported
	}
	if err := d.l.send(Event{What: BMCOff, Host: h.ID, By: d.l.h.ID, Boot: h.Boot(), Text: "power-off command"}); err != nil {
		return err
	}
	d.b.mu.Lock()
	acts := d.b.acts
	ignored := d.b.ignores > 0
	if ignored {
		d.b.ignores--
	}
	d.b.mu.Unlock()
	if ignored {
		h.c.latent("a fence device ignores a command")
	} else {
		h.c.After(acts, d.b.turnOff)
	}
	return nil
}

func (b *BMC) turnOff() {
	if b.outlet {
		b.Switch(false)
		return
	}
	wasOn := b.h.HasPower()
	b.h.powerLost("its BMC was told to")
	if wasOn {
		b.h.c.emit(Event{What: SwitchedOff, Host: b.h.ID, Text: "switched off by its BMC"})
	}
	if b.h.broken.Load() {
		b.recordPower(false)
	}
}

func (b *BMC) turnOn() {
	if b.outlet {
		b.Switch(true)
		return
	}
	if !b.h.chassisState().unplugged {
		b.h.PowerOn()
	}
}
