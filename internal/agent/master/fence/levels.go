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
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// ErrNoDevice is returned for a host that has no fence device.
var ErrNoDevice = errors.New("no fence device is configured")

// acquireLevels reserves a host's fence devices for one action, until release is called.
func (fc *Fencer) acquireLevels(host haven.HostID) (devices [][]power.Device, release func(), err error) {
	if devices = fc.d.Power.Levels(host); len(devices) == 0 {
		return nil, nil, ErrNoDevice
	}
	release, err = fc.d.Power.Readings.Acquire(host)
	return devices, release, err
}

// Fence tries a host's fencing levels once: all devices of one level must prove
// the host off, and no other device may contradict them.
func (fc *Fencer) Fence(ctx context.Context, m *consensus.Leadership, act recovery.Fence, d *recovery.Done) {
	// Drivers send a command only after the permit callback below has succeeded, so until then nothing was sent.
	// That cannot be claimed for a host that obeys poison pills, which are written separately.
	var permitted atomic.Bool
	defer func() {
		d.NothingSent = !permitted.Load() && !fc.d.SelfFence.ObeysPills(act.Host) && fc.begunInTerm(m, act)
	}()
	devices, release, err := fc.acquireLevels(act.Host)
	if err != nil {
		d.Err = err
		return
	}
	defer release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fc.d.Tasks.Go(func() { fc.untilProved(ctx, act, devices); cancel() })
	fc.d.Tasks.Go(func() {
		// A former master may send nothing more. Unless a command is under way, the attempt would only keep an
		// operator and the next term from using the devices.
		select {
		case <-m.Ended():
			if !permitted.Load() {
				cancel()
			}
		case <-ctx.Done():
		}
	})
	var notSilent error
	levels := fc.buildLevels(act.Host, devices)
	fc.addSilenceCheck(levels, devices, act, &notSilent)
	out, err := fencing.ExecuteClimb(ctx, fencing.DefaultClimbPolicy(), levels, func(ctx context.Context) error {
		err := fc.mayPowerOff(ctx, m, act)
		if err == nil {
			permitted.Store(true)
		}
		return err
	})
	d.Detail = out.Detail
	switch {
	case anyReplaced(devices):
		d.Err = power.ErrReplaced
	case err != nil:
		d.Err = err
	case !out.Proved:
		d.Err = &UnprovedError{out}
	case notSilent != nil:
		d.Err = fmt.Errorf("%s; not accepted as proof: %w", out.Detail, notSilent)
	default:
		kind := proofOf(devices[out.Level])
		d.Proof = &haven.Proof{Kind: kind, Host: act.Host, Boot: act.Boot, By: string(fc.d.Host), At: time.Now(), Detail: out.Detail}
	}
}

// anyReplaced reports whether a change of the settings has replaced one of the devices. A fencing attempt never
// switches devices: it ends, and a new attempt begins at once.
func anyReplaced(devices [][]power.Device) bool {
	return slices.ContainsFunc(slices.Concat(devices...), power.Device.Replaced)
}

// begunInTerm reports whether an attempt began in this master's term. In an older term, a command may have
// been sent that this master does not know of.
func (fc *Fencer) begunInTerm(m *consensus.Leadership, act recovery.Fence) (own bool) {
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := s.Incidents[act.Incident]; in != nil {
			attempt, pending := in.PendingAttempt()
			own = pending && attempt.N == act.N && !attempt.BegunAt.Before(m.Since)
		}
	})
	return own
}

// addSilenceCheck makes each level that proves power off also wait until the host is silent. If a device
// reports on meanwhile, the next level is tried. Any other obstacle ends the attempt and is stored in
// notSilent.
func (fc *Fencer) addSilenceCheck(levels [][]fencing.LevelDevice, devices [][]power.Device, act recovery.Fence, notSilent *error) {
	for l, level := range devices {
		crossCheck := levels[l][0].Confirm
		if crossCheck == nil {
			continue
		}
		levels[l][0].Confirm = func(ctx context.Context, since time.Time) error {
			if err := crossCheck(ctx, since); err != nil {
				return err
			}
			err := fc.waitUntilSilent(ctx, act, level, since)
			if errors.Is(err, power.ErrReportsOn) {
				return err
			}
			*notSilent = err
			return nil
		}
	}
}

// waitUntilSilent is called after the devices of a level have reported "off", at the time read. It waits until the host
// has been silent for long enough to accept that as proof (see silence), or returns why it cannot. The wait allows
// two extra heartbeat intervals, because the host's last heartbeat may be read that late.
func (fc *Fencer) waitUntilSilent(ctx context.Context, act recovery.Fence, level []power.Device, read time.Time) error {
	s := newSilence(time.Now(), act, fc.d.Detector.LivenessInterval())
	end := time.After(fc.d.Detector.LivenessInterval() + 2*fc.d.Config.Current().Heartbeat.Interval)
	look := time.NewTicker(detect.IdleInterval)
	defer look.Stop()
	for {
		if err := fc.d.Power.Readings.Contradiction(act.Host, level, read); err != nil {
			return err
		}
		j := fc.d.Detector.Latest() // Read before the ledger: the detector stops flagging an untrusted device once the ledger does.
		s.required = max(s.required, fc.d.Detector.LivenessInterval())
		err := s.observe(time.Now(), j, fc.d.Power.Readings.LastAlive(act.Host), fc.ledgerDistrust(act.Host))
		if err == nil && s.lastAlive.After(read) {
			return fc.stillOff(ctx, act.Host, level)
		}
		if err == nil || errors.Is(err, errDistrusted) {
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

// stillOff checks that a level's devices still report "off". It is needed if the host showed a sign of life after
// the previous readings began (P2).
func (fc *Fencer) stillOff(ctx context.Context, host haven.HostID, level []power.Device) error {
	began := time.Now()
	for _, dev := range level {
		if dev.Storage || dev.Completion > 0 {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, dev.SessionLimit())
		r, err := fc.d.Power.FenceDriver(dev).Power(limited)
		cancel()
		if err != nil {
			return fmt.Errorf("%s could not be read after the host was last active: %w", dev.Name, err)
		}
		if fc.d.Power.Readings.Add(host, dev.Key, r); r.State != haven.PowerOff {
			return fmt.Errorf("%s %w", dev.Name, power.ErrReportsOn)
		}
	}
	if fc.d.Power.Readings.LastAlive(host).After(began) {
		return errShowsLife
	}
	return nil
}

// proofOf returns what it proves if all devices of a level report off: that the host is powered off,
// or that it is cut off from its storage and may still run.
func proofOf(level []power.Device) haven.ProofKind {
	if slices.ContainsFunc(level, func(dev power.Device) bool { return !dev.Storage }) {
		return haven.ProofPowerOff
	}
	return haven.ProofDevice
}

// UnprovedError is the error of an attempt that proved nothing. It holds each device's result.
type UnprovedError struct{ fencing.ClimbOutcome }

func (e *UnprovedError) Error() string { return e.Detail }

func (e *UnprovedError) Unwrap() error { return e.Err }

// Levels returns a host's fencing levels in the order in which they are tried.
func (fc *Fencer) Levels(host haven.HostID) [][]fencing.LevelDevice {
	return fc.buildLevels(host, fc.d.Power.Levels(host))
}

func (fc *Fencer) buildLevels(host haven.HostID, devices [][]power.Device) (levels [][]fencing.LevelDevice) {
	for _, level := range devices {
		var members []fencing.LevelDevice
		for _, dev := range level {
			members = append(members, fc.LevelDevice(host, dev))
		}
		if proofOf(level) == haven.ProofPowerOff { // A host that is cut off its storage may well be on.
			members[0].Confirm = func(ctx context.Context, since time.Time) error {
				return fc.d.Power.CrossCheck(ctx, host, level, since)
			}
		}
		levels = append(levels, members)
	}
	return levels
}

// LevelDevice wraps a device for use in a fencing level. Its callbacks record each power reading, and check whether the
// device is trusted for this host.
func (fc *Fencer) LevelDevice(host haven.HostID, dev power.Device) fencing.LevelDevice {
	r := fencing.LevelDevice{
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
