package power

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// maySend returns an error if a host must not send a command to the device. One that is cut off from
// its storage cuts off no other: fence_scsi 4.13 and later first registers its caller's key, which
// would let the caller's stale copies write again (P1).
func (r Relayed) maySend(sender haven.HostID, action haven.FenceAction) (err error) {
	if !r.Dev.Storage || action != haven.ActionOff {
		return nil
	}
	r.Devices.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[sender]; h != nil && (h.Cut.InForce(h.Boot) || len(h.StaleCopies) > 0 || h.ProvedDead()) {
			err = fmt.Errorf("%s is itself cut off from the storage, so another host must send the command", sender)
		}
	})
	return err
}

// sentBy returns a permit that also checks the sender, right before the command leaves.
func (r Relayed) sentBy(sender haven.HostID, action haven.FenceAction, permit fencing.Permit) fencing.Permit {
	return func(ctx context.Context) error {
		if permit != nil {
			if err := permit(ctx); err != nil {
				return err
			}
		}
		return r.maySend(sender, action)
	}
}
