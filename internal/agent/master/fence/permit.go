package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// untilProved blocks until a fencing attempt should be cancelled. That is when ctx ends, when one of the devices is
// replaced in the settings, or when the attempt is no longer needed, for example because an operator has
// confirmed the host off or the host has rebooted.
func (fc *Fencer) untilProved(ctx context.Context, act recovery.Fence, devices [][]power.Device) {
	for {
		changed, rebuilt := fc.d.Ledger.Changed(), fc.d.Power.Changed()
		needed := false
		fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { needed = proofNeeded(s, act) })
		if !needed || anyReplaced(devices) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-rebuilt:
		}
	}
}

// proofNeeded reports whether the ledger still lacks the proof that a fencing attempt is meant to give.
func proofNeeded(s *ledger.State, act recovery.Fence) bool {
	in := s.Incidents[act.Incident]
	if in == nil || !in.Open() || in.Proof != nil {
		return false
	}
	h := s.Hosts[act.Host]
	return h != nil && h.Boot == act.Boot && !h.HasProof()
}

// fencePolicy returns the default policy with the configured timeouts.
func (fc *Fencer) fencePolicy(dev power.Device) fencing.Policy {
	p := fencing.DefaultPolicy()
	p.Total, p.Session = fc.d.Config.Current().Fencing.VerifyTimeout, dev.SessionLimit()
	return p
}

func (fc *Fencer) ledgerDistrust(host haven.HostID) string {
	return fc.d.Power.LedgerTrust(host).WhyDoubted()
}

// mayFence is checked right before a power command is sent. This agent must be the master, the attempt
// must be pending in the ledger, and the host must not have come back. The slow check comes first,
// because the results of the others may change while it runs.
func (fc *Fencer) mayFence(ctx context.Context, m *consensus.Leadership, act recovery.Fence) error {
	if err := fc.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return err
	}
	return fc.checkAttempt(act)
}

// mayPowerOff is checked right before a power-off command is sent, and includes the checks of mayFence. Before an
// attempt's first command, it records in the ledger that a power-off is being sent, so that any later master knows
// whether to power the host on again (P7).
func (fc *Fencer) mayPowerOff(ctx context.Context, m *consensus.Leadership, act recovery.Fence) error {
	var attempt ledger.FenceAttempt
	var wait time.Duration
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if in := s.Incidents[act.Incident]; in != nil {
			now := time.Now()
			attempt, _ = in.PendingAttempt()
			wait = recovery.BMCWaitLeft(now, in, fc.BMCState(now, in))
		}
	})
	if wait > 0 {
		return errors.New("the BMC has only just returned, and the host may follow")
	}
	if attempt.Unsent {
		if err := fc.checkAttempt(act); err != nil {
			return err
		}
		if err := fc.d.Consensus.Propose(ctx, ledger.NoteIncident{ID: act.Incident, SendingAttempt: act.N}); err != nil {
			return fmt.Errorf("%w: the power-off could not be recorded: %w", fencing.ErrNotYet, err)
		}
	}
	return fc.mayFence(ctx, m, act)
}

// BMCState returns what this agent has seen of the power devices of an incident's host.
func (fc *Fencer) BMCState(now time.Time, in *ledger.Incident) recovery.BMCState {
	lost, on := fc.d.Power.Readings.Outage(in.Host, now, cmp.Or(in.SuspectedAt, in.OpenedAt))
	return recovery.BMCState{Lost: lost, On: on}
}

// checkAttempt returns an error if the ledger or the detector no longer supports an attempt.
func (fc *Fencer) checkAttempt(act recovery.Fence) error {
	stands := false
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in := s.Incidents[act.Incident]
		if in == nil || !in.Open() || s.BlockedByDisarm(act.Incident) {
			return
		}
		attempt, pending := in.PendingAttempt()
		h := s.Hosts[act.Host]
		stands = pending && attempt.N == act.N && h != nil && h.Boot == act.Boot && !s.OutOfService(h)
	})
	if !stands {
		return errors.New("the fencing attempt is no longer current")
	}
	if err := fc.actionAllows(act.Host); err != nil {
		return err
	}
	if why := fc.d.Power.WrongDevice(act.Host); why != "" {
		return errors.New("a fence device appears to belong to another host: " + why)
	}
	return fc.d.Detector.Latest().CheckStillFailed(time.Now(), act)
}

// actionAllows returns an error if fencing was switched off for a host after an attempt was decided.
func (fc *Fencer) actionAllows(host haven.HostID) error {
	if action := fc.d.Config.Current().Hosts[host].Fencing.Action; action == haven.ActionNone || action == haven.ActionBlink {
		return fmt.Errorf("fencing.action is %s for this host now", action)
	}
	return nil
}
