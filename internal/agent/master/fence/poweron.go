package fence

import (
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// turnOnLimit bounds a power-on: a BMC behind a PDU needs a minute or more to start.
const turnOnLimit = 3 * time.Minute

// PowerOn powers on a host whose boot is proved dead.
func (fc *Fencer) PowerOn(ctx context.Context, m *consensus.Leadership, act recovery.PowerOn, d *recovery.Done) {
	devices, release, err := fc.acquireLevels(act.Host)
	if err != nil {
		d.Err = err
		return
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, turnOnLimit)
	defer cancel()
	d.Detail, d.Err = fencing.TurnOn(ctx, fc.buildLevels(act.Host, devices), func(ctx context.Context) error { return fc.mayTurnOn(ctx, m, act) })
}

// mayTurnOn is checked right before a power-on is sent: this agent must be the master, the ledger must
// still ask for it, neither maintenance nor a disarm may block it, and the host must not have booted meanwhile.
func (fc *Fencer) mayTurnOn(ctx context.Context, m *consensus.Leadership, act recovery.PowerOn) error {
	if err := fc.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return err
	}
	wanted := false
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		wanted = powerOnWanted(s, act) && !fc.PowerSigns(s)[act.Incident].BootedSince
	})
	if !wanted {
		return errors.New("the power-on is no longer wanted")
	}
	if why := fc.d.Power.WrongDevice(act.Host); why != "" {
		return errors.New("a fence device appears to belong to another host: " + why)
	}
	return nil
}

// powerOnWanted reports whether the ledger still asks for a power-on.
func powerOnWanted(s *ledger.State, act recovery.PowerOn) bool {
	in, h := s.Incidents[act.Incident], s.Hosts[act.Host]
	switch {
	case in == nil, !in.Open(), !in.SwitchingOn(): // The incident or its power-on has ended.
		return false
	case h == nil, h.Boot != act.Boot, !h.HasProof(): // The host was removed, or may be running again.
		return false
	default:
		return h.Maintenance == nil && s.Disarm == nil
	}
}

// Blink makes a host's identify light blink.
func (fc *Fencer) Blink(ctx context.Context, m *consensus.Leadership, act recovery.Blink, d *recovery.Done) {
	devices, release, err := fc.acquireLevels(act.Host)
	if err != nil {
		d.Err = err
		return
	}
	defer release()
	d.Detail, d.Err = fencing.Blink(ctx, fc.buildLevels(act.Host, devices), nil, func(ctx context.Context) error { return fc.d.Consensus.VerifyLeadership(ctx, m) })
}
