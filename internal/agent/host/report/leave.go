package report

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// Announce tells the cluster that this host is about to shut down, while the agent keeps running.
// LeaveNone cancels the announcement. It is sent over the network (to the master and in gossip) and in
// the storage heartbeats, one write of which it waits for. It returns early if ctx ends.
func (rp *Reporter) Announce(ctx context.Context, reason haven.LeaveReason) error {
	if rp.Leaving() == reason {
		return nil
	}
	if err := rp.d.Consensus.Gossip.Announce(reason); err != nil {
		return err // It has left already.
	}
	rp.mu.Lock()
	rp.leaveReason = reason
	rp.mu.Unlock()
	rp.d.SelfFence.Disarm(reason == haven.LeaveShutdown || rp.Drained() || rp.powersOff.Load())
	rp.d.Log.Info("announcing that this agent is leaving", "leaving", reason)
	var errs []error
	if master, ok := rp.d.Consensus.Master(); ok {
		if err := rp.reportLeaving(ctx, master); err != nil {
			errs = append(errs, fmt.Errorf("notify the master: %w", err))
		}
	}
	if len(rp.d.Heartbeats.Monitors()) > 0 {
		rp.d.Heartbeats.WaitForWrite(ctx)
	}
	return errors.Join(errs...)
}

// reportLeaving sends the master an extra report with the leave reason, and retries for up to Timeout. On a
// busy machine, newer regular reports may keep arriving first, so that the master rejects the extra report as
// outdated. It is therefore enough that the master accepts any report with that reason.
func (rp *Reporter) reportLeaving(ctx context.Context, master haven.HostID) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	rp.mu.Lock()
	rp.leaveAccepted = false // what an earlier master heard does not count
	rp.mu.Unlock()
	for {
		_, err := rp.deliver(ctx, master, rp.makeReport(), rp.d.Peers.Report.Call)
		rp.mu.Lock()
		accepted := rp.leaveAccepted
		rp.mu.Unlock()
		if accepted {
			return nil
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

// Leave tells the master and gossip that this agent stops, and disarms the watchdog.
func (rp *Reporter) Leave(ctx context.Context, reason haven.LeaveReason) error {
	rp.mu.Lock()
	rp.leaveReason = reason
	rp.mu.Unlock()
	rp.d.SelfFence.Disarm(true)
	var errs []error
	if master, ok := rp.d.Consensus.Master(); ok {
		errs = append(errs, rp.reportLeaving(ctx, master))
	}
	errs = append(errs, rp.d.SelfFence.WaitDisarmed(ctx), rp.d.Consensus.Gossip.Leave(ctx, reason))
	return errors.Join(errs...)
}

// Leaving returns the announced leave reason, or LeaveNone.
func (rp *Reporter) Leaving() haven.LeaveReason {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.leaveReason
}

// NotePowerOff makes all further reports and heartbeats say that the host's shutdown is a power-off. If the shutdown
// hangs and the host is fenced, the master then leaves it off.
func (rp *Reporter) NotePowerOff() { rp.poweringOff.Store(true) }

// PoweringOff reports whether NotePowerOff was called.
func (rp *Reporter) PoweringOff() bool { return rp.poweringOff.Load() }
