package power

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// barSenderFor is how long a host that may itself be cut off from storage must not send storage fencing
// commands. It is longer than the pause between two attempts, so the next attempt uses another host.
const barSenderFor = 2 * time.Minute

// maySend returns an error if a host must not send a command to the device. A host that is cut off from its
// storage must not cut off another: fence_scsi 4.13 and later first registers its caller's key, which would let
// the caller's stale copies write again (P1).
func (r Relayed) maySend(sender haven.HostID, action haven.FenceAction) (err error) {
	if !r.Dev.Storage || action != haven.ActionOff {
		return nil
	}
	for _, dev := range r.unverifiedDevices(sender) {
		stored, _ := r.Devices.barredSenders.Load(dev.Key)
		if until, barred := stored.(time.Time); barred && time.Now().Before(until) {
			return fmt.Errorf("%s does not report that %s itself has access to the storage, so another host must send the command", dev.Name, sender)
		}
	}
	r.Devices.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[sender]; h != nil && (h.Cut.InForce(h.Boot) || len(h.StaleCopies) > 0 || h.MayHaveForgottenCopies() || h.HasProof()) {
			err = fmt.Errorf("%s is itself cut off from the storage, so another host must send the command", sender)
		}
	})
	return err
}

// unverifiedDevices returns the storage fence devices that may have cut a host off without the ledger knowing. That
// is possible only if the ledger was restored from a backup. The result is the host's device with the same
// name as r.Dev or, if there is none, all of the host's storage devices.
func (r Relayed) unverifiedDevices(host haven.HostID) []Device {
	if r.Devices.d.Ledger.Generation() <= 1 {
		return nil
	}
	if dev, err := r.Devices.StorageDevice(host, r.Dev.Name); err == nil {
		return []Device{dev}
	}
	return r.Devices.Storage(host)
}

// readUnverified reads the sender's own storage devices (see unverifiedDevices) before it cuts off another host,
// and records the result for maySend. Reading them within the permit check would take too long: a delegate
// discards a permit that is granted slowly.
func (r Relayed) readUnverified(ctx context.Context, sender haven.HostID, action haven.FenceAction) {
	if action != haven.ActionOff || !r.Dev.Storage {
		return
	}
	for _, dev := range r.unverifiedDevices(sender) {
		if reading, err := dev.Driver.Power(ctx); reading.State == haven.PowerOn || errors.Is(err, fencing.ErrNoState) {
			r.Devices.barredSenders.Delete(dev.Key)
		} else {
			r.Devices.barredSenders.Store(dev.Key, time.Now().Add(barSenderFor))
		}
	}
}

// withSenderCheck returns a permit that also checks the sender, right before the command leaves.
func (r Relayed) withSenderCheck(sender haven.HostID, action haven.FenceAction, permit fencing.Permit) fencing.Permit {
	return func(ctx context.Context) error {
		if permit != nil {
			if err := permit(ctx); err != nil {
				return err
			}
		}
		return r.maySend(sender, action)
	}
}
