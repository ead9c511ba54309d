package report

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
)

// Drained reports whether the master's last answer said that this host is about to be removed.
func (rp *Reporter) Drained() bool { return rp.drained.Load() }

// setGoing disarms the watchdog before a removal or a cluster shutdown, while the master can still
// record that, and arms it again if the host stays.
func (rp *Reporter) setGoing(drained, powersOff bool) {
	if was, wasOff := rp.drained.Swap(drained), rp.powersOff.Swap(powersOff); was != drained || wasOff != powersOff {
		rp.d.SelfFence.Watchdog.Disarm(drained || powersOff || rp.Leaving() != haven.LeaveNone)
		rp.Soon()
	}
}

// LeaveForGood is Leave for a host that was removed, and that no master listens to.
func (rp *Reporter) LeaveForGood(ctx context.Context) error {
	rp.mu.Lock()
	rp.leaveReason = haven.LeaveUninstall
	rp.mu.Unlock()
	rp.d.SelfFence.Watchdog.Disarm(true)
	return errors.Join(rp.d.SelfFence.Watchdog.WaitDisarmed(ctx, selffence.DisarmLimit), rp.d.Consensus.Gossip.Leave(ctx, haven.LeaveUninstall))
}
