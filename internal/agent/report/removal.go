package report

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
)

// Drained reports whether the master's last answer said that this host is about to be removed.
func (rp *Reporter) Drained() bool { return rp.drained.Load() }

// setDrained disarms the watchdog before a removal, while the master can still record that, and
// arms it again if the removal is cancelled.
func (rp *Reporter) setDrained(drained bool) {
	if rp.drained.Swap(drained) != drained {
		rp.d.SelfFence.Watchdog.Disarm(drained || rp.Leaving() != haven.LeaveNone)
		rp.Soon()
	}
}

// LeaveForGood is Leave for a host that was removed, and that no master listens to.
func (rp *Reporter) LeaveForGood(ctx context.Context) error {
	rp.mu.Lock()
	rp.leaveReason = haven.LeaveUninstall
	rp.mu.Unlock()
	rp.d.SelfFence.Watchdog.Disarm(true)
	return errors.Join(rp.d.SelfFence.Watchdog.WaitDisarmed(ctx), rp.d.Consensus.Gossip.Leave(ctx, haven.LeaveUninstall))
}
