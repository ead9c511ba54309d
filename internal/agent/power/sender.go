package power

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// senderCutFor is how long a reading of "off" keeps a host from sending. It outlasts the pause between two attempts.
const senderCutFor = 2 * time.Minute

// maySend returns an error if a host must not send a command to the device. One that is cut off from
// its storage cuts off no other: fence_scsi 4.13 and later first registers its caller's key, which
// would let the caller's stale copies write again (P1).
func (r Relayed) maySend(sender haven.HostID, action haven.FenceAction) error {
	if !r.Dev.Storage || action != haven.ActionOff {
		return nil
	}
	cut := slices.ContainsFunc(r.unverified(sender), func(dev Device) bool {
		t, tested := r.Devices.tests.Get(dev.Key)
		return tested && t.Reading.State == haven.PowerOff && time.Since(t.at) < senderCutFor
	})
	r.Devices.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[sender]
		cut = cut || h != nil && (h.Cut.InForce(h.Boot) || len(h.StaleCopies) > 0 || h.MayHaveForgottenCopies() || h.ProvedDead())
	})
	if cut {
		return fmt.Errorf("%s is itself cut off from the storage, so another host must send the command", sender)
	}
	return nil
}

// unverified returns the devices through which a host may be cut off without a record, because the ledger
// was restored: its counterpart of this device or, if no name matches, all of them.
func (r Relayed) unverified(host haven.HostID) []Device {
	if r.Devices.d.Ledger.Generation() <= 1 {
		return nil
	}
	if dev, err := r.Devices.StorageDevice(host, r.Dev.Name); err == nil {
		return []Device{dev}
	}
	return r.Devices.Storage(host)
}

// readUnverified reads those devices, so that maySend knows their state.
func (r Relayed) readUnverified(ctx context.Context, sender haven.HostID) error {
	for _, dev := range r.unverified(sender) {
		switch reading, err := dev.Driver.Power(ctx); {
		case err == nil:
			r.Devices.NoteStorage(sender, dev, reading)
		case !errors.Is(err, fencing.ErrNoState):
			return fmt.Errorf("cannot tell whether %s, which would send the command, is itself cut off through %s: %w", sender, dev.Name, err)
		}
	}
	return nil
}

// sentBy returns a permit that also checks the sender, right before the command leaves.
func (r Relayed) sentBy(sender haven.HostID, action haven.FenceAction, permit fencing.Permit) fencing.Permit {
	return func(ctx context.Context) error {
		if r.Dev.Storage && action == haven.ActionOff {
			if err := r.readUnverified(ctx, sender); err != nil {
				return err
			}
		}
		if permit != nil {
			if err := permit(ctx); err != nil {
				return err
			}
		}
		return r.maySend(sender, action)
	}
}
