package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// ErrNoDevice is returned for a host that has no fence device.
var ErrNoDevice = errors.New("no fence device is configured")

// takeLadder gives a host's fence devices to one act at a time, until it leaves.
func (fc *Fencer) takeLadder(host haven.HostID) (ladder [][]fencing.Rung, leave func(), err error) {
	if ladder = fc.Levels(host); len(ladder) == 0 {
		return nil, nil, ErrNoDevice
	}
	leave, err = fc.d.Power.Readings.Acquire(host)
	return ladder, leave, err
}

// Fence tries a host's fencing levels once: all devices of one level must prove
// the host off, and no other device may contradict them.
func (fc *Fencer) Fence(ctx context.Context, m *consensus.Leadership, act recovery.Fence, d *recovery.Done) {
	// No driver sends a command without the permit. A poison pill counts as one.
	var permitted atomic.Bool
	defer func() {
		d.NothingSent = !permitted.Load() && !fc.d.SelfFence.ObeysPills(act.Host) && fc.begunBy(m, act)
	}()
	ladder, leave, err := fc.takeLadder(act.Host)
	if err != nil {
		d.Err = err
		return
	}
	defer leave()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fc.d.Tasks.Go(func() { fc.untilProved(ctx, act); cancel() })
	var notSilent error
	fc.awaitSilence(ladder, act, &notSilent)
	out, err := fencing.ExecuteClimb(ctx, fencing.DefaultClimbPolicy(), ladder, func(ctx context.Context) error {
		err := fc.mayFence(ctx, m, act)
		if err == nil {
			permitted.Store(true)
		}
		return err
	})
	d.Detail = out.Detail
	switch {
	case err != nil:
		d.Err = err
	case !out.Proved:
		d.Err = &Unproved{out}
	case notSilent != nil:
		d.Err = fmt.Errorf("%s; that is no proof: %w", out.Detail, notSilent)
	default:
		kind := ProofOf(fc.d.Power.Levels[act.Host][out.Level])
		d.Proof = &haven.Proof{Kind: kind, Host: act.Host, Boot: act.Boot, By: string(fc.d.Host), At: time.Now(), Detail: out.Detail}
	}
}

// begunBy reports whether an attempt began in this master's term of office. In an older
// one a command may have been sent that this master does not know of.
func (fc *Fencer) begunBy(m *consensus.Leadership, act recovery.Fence) (own bool) {
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := s.Incidents[act.Incident]; in != nil {
			attempt, pending := in.Pending()
			own = pending && attempt.N == act.N && !attempt.BegunAt.Before(m.Since)
		}
	})
	return own
}

// awaitSilence makes each level that proves power off also wait for the host's silence. A
// device that says on meanwhile leads to the next level. Anything else that stands in the
// way ends the attempt, and is stored in notSilent.
func (fc *Fencer) awaitSilence(ladder [][]fencing.Rung, act recovery.Fence, notSilent *error) {
	for l, level := range fc.d.Power.Levels[act.Host] {
		crossCheck := ladder[l][0].Confirm
		if crossCheck == nil {
			continue
		}
		ladder[l][0].Confirm = func(ctx context.Context, since time.Time) error {
			if err := crossCheck(ctx, since); err != nil {
				return err
			}
			err := fc.fallsSilent(ctx, act, level, since)
			if errors.Is(err, power.ErrSaysOn) {
				return err
			}
			*notSilent = err
			return nil
		}
	}
}

// fallsSilent waits until the off that a level said at some time is a proof, or says why it is none;
// see silence. What the host wrote last may be read two intervals later.
func (fc *Fencer) fallsSilent(ctx context.Context, act recovery.Fence, level []power.Device, read time.Time) error {
	s := NewSilence(time.Now(), act, fc.d.Detector.LivenessInterval())
	end := time.After(fc.d.Detector.LivenessInterval() + 2*fc.d.Config.Heartbeat.Interval)
	look := time.NewTicker(detect.IdleInterval)
	defer look.Stop()
	for {
		if err := fc.d.Power.Readings.Contradiction(act.Host, level, read); err != nil {
			return err
		}
		j := fc.d.Detector.Latest() // Before the ledger: it drops a distrust once that has it.
		err := s.Look(time.Now(), j, fc.d.Power.Readings.LastLife(act.Host), fc.ledgerDistrust(act.Host))
		if err == nil || errors.Is(err, ErrDistrusted) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-end:
			return err
		case <-look.C:
		}
	}
}

// ProofOf is what an off of all devices of a level proves: that the host is off, or
// that it is cut off its storage, and may run on.
func ProofOf(level []power.Device) haven.ProofKind {
	if slices.ContainsFunc(level, func(dev power.Device) bool { return !dev.Storage }) {
		return haven.ProofPowerOff
	}
	return haven.ProofDevice
}

// Unproved is the end of a climb that proved nothing: what each device said.
type Unproved struct{ fencing.ClimbOutcome }

func (e *Unproved) Error() string { return e.Detail }

func (e *Unproved) Unwrap() error { return e.Err }

// Levels is the ladder of a host as it is climbed.
func (fc *Fencer) Levels(host haven.HostID) [][]fencing.Rung {
	var ladder [][]fencing.Rung
	for _, level := range fc.d.Power.Levels[host] {
		var rungs []fencing.Rung
		for _, dev := range level {
			rungs = append(rungs, fc.Rung(host, dev))
		}
		if ProofOf(level) == haven.ProofPowerOff { // A host that is cut off its storage may well be on.
			rungs[0].Confirm = func(ctx context.Context, since time.Time) error {
				return fc.d.Power.CrossCheck(ctx, host, level, since)
			}
		}
		ladder = append(ladder, rungs)
	}
	return ladder
}

func (fc *Fencer) Rung(host haven.HostID, dev power.Device) fencing.Rung {
	r := fencing.Rung{
		Name: dev.Name, Policy: fc.fencePolicy(dev), Driver: fc.d.Power.FenceDriver(dev), Completion: dev.Completion, OnAtBoot: dev.OnAtBoot,
		Trusted: func(first fencing.Reading) (bool, string) {
			return fc.d.Power.Readings.Trusted(dev.Key, first, fc.ledgerDistrust(host))
		},
		Read: func(r fencing.Reading) { fc.d.Power.Readings.Add(host, dev.Key, r) },
		Log:  fc.d.Log.With("host", host, "device", dev.Name),
	}
	if dev.Completion > 0 {
		r.Read = func(r fencing.Reading) {
			fc.d.Power.Readings.Contacts.Set(dev.Key, power.Contact{At: r.Finish, State: r.State})
			fc.d.Power.Readings.NoteEvent(host, dev.Key, r)
		}
	}
	return r
}

// turnOnLimit bounds a power-on: a board behind a power strip needs a minute and
// more to start.
const turnOnLimit = 3 * time.Minute

// PowerOn switches a host on whose boot is proved dead.
func (fc *Fencer) PowerOn(ctx context.Context, m *consensus.Leadership, act recovery.PowerOn, d *recovery.Done) {
	ladder, leave, err := fc.takeLadder(act.Host)
	if err != nil {
		d.Err = err
		return
	}
	defer leave()
	ctx, cancel := context.WithTimeout(ctx, turnOnLimit)
	defer cancel()
	d.Detail, d.Err = fencing.TurnOn(ctx, ladder, func(ctx context.Context) error { return fc.mayTurnOn(ctx, m, act) })
}

// mayTurnOn is asked right before a power-on leaves: this agent must lead, the
// ledger must still ask for it, and nobody may hold it back.
func (fc *Fencer) mayTurnOn(ctx context.Context, m *consensus.Leadership, act recovery.PowerOn) error {
	if err := fc.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return err
	}
	stands := false
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in, h := s.Incidents[act.Incident], s.Hosts[act.Host]
		stands = in != nil && in.Open() && in.SwitchingOn() && h != nil && h.Boot == act.Boot && h.ProvedDead() &&
			h.Maintenance == nil && s.Disarm == nil
	})
	if !stands {
		return errors.New("the ledger does not ask for it any more")
	}
	if why := fc.d.Power.WrongDevice(act.Host); why != "" {
		return errors.New("a device seems to be another host's: " + why)
	}
	return nil
}

// Blink makes a host's identify light blink.
func (fc *Fencer) Blink(ctx context.Context, m *consensus.Leadership, act recovery.Blink, d *recovery.Done) {
	ladder, leave, err := fc.takeLadder(act.Host)
	if err != nil {
		d.Err = err
		return
	}
	defer leave()
	d.Detail, d.Err = fencing.Blink(ctx, ladder, nil, func(ctx context.Context) error { return fc.d.Consensus.VerifyLeadership(ctx, m) })
}
