package report

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
)

// Drained reports whether the master's last answer said that this host is about to be removed.
func (rp *Reporter) Drained() bool { return rp.drained.Load() }

// setPlannedDeparture records whether the master is about to remove this host (drained) or to power it off in a cluster
// shutdown (powersOff). In both cases it disarms the watchdog now, while the master can still record the
// disarming. If the master cancels the operation, it arms the watchdog again.
func (rp *Reporter) setPlannedDeparture(drained, powersOff bool) {
	if was, wasOff := rp.drained.Swap(drained), rp.powersOff.Swap(powersOff); was != drained || wasOff != powersOff {
		rp.d.SelfFence.Disarm(drained || powersOff || rp.Leaving() != haven.LeaveNone)
		rp.ReportSoon()
	}
}

// ResetIfCutOff resets a removed host whose storage lease has expired. It returns at once on any other host.
func (rp *Reporter) ResetIfCutOff(ctx context.Context) { rp.d.SelfFence.Lease.ResetIfClosed(ctx) }

// LeaveAfterRemoval is like Leave, for a host that has been removed from the cluster. It sends no report, because the
// master no longer accepts any from this host.
func (rp *Reporter) LeaveAfterRemoval(ctx context.Context) error {
	rp.mu.Lock()
	rp.leaveReason = haven.LeaveUninstall
	rp.mu.Unlock()
	rp.d.SelfFence.Disarm(true)
	return errors.Join(rp.d.SelfFence.WaitDisarmed(ctx), rp.d.Consensus.Gossip.Leave(ctx, haven.LeaveUninstall))
}
