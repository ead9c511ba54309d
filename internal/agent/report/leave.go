package report

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
)

// Announce tells everybody that this host is about to shut down, while the agent
// goes on; with LeaveNone it takes that back, and the agent takes part as before.
// It goes out on both paths: to the master and in gossip, and in the beats on
// the stores, one of which is waited for. It ends with its context.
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
	rp.d.SelfFence.Watchdog.Disarm(reason == haven.LeaveShutdown)
	rp.d.Log.Info("what this agent is about to do is announced", "leaving", reason)
	var errs []error
	if master, ok := rp.d.Consensus.Master(); ok {
		if err := rp.tellLeaving(ctx, master); err != nil {
			errs = append(errs, fmt.Errorf("tell the master: %w", err))
		}
	}
	if len(rp.d.Heartbeats.Monitors) > 0 {
		rp.d.Heartbeats.WaitForWrite(ctx)
	}
	return errors.Join(errs...)
}

// tellLeaving tells the master in a report of its own. The next regular one may
// overtake it, again and again on a busy machine; what counts is that one was taken.
func (rp *Reporter) tellLeaving(ctx context.Context, master haven.HostID) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	rp.mu.Lock()
	rp.leaveTold = false // what an earlier master heard does not count
	rp.mu.Unlock()
	for {
		_, err := rp.tell(ctx, master, rp.makeReport(), rp.d.Peers.Report.Call)
		rp.mu.Lock()
		told := rp.leaveTold
		rp.mu.Unlock()
		if told {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// Leave tells the master and gossip that this agent stops, and disarms the watchdog.
func (rp *Reporter) Leave(ctx context.Context, reason haven.LeaveReason) error {
	rp.mu.Lock()
	rp.leaveReason = reason
	rp.mu.Unlock()
	rp.d.SelfFence.Watchdog.Disarm(true)
	var errs []error
	if master, ok := rp.d.Consensus.Master(); ok {
		errs = append(errs, rp.tellLeaving(ctx, master))
	}
	errs = append(errs, rp.d.SelfFence.Watchdog.Disarmed(ctx), rp.d.Consensus.Gossip.Leave(ctx, reason))
	return errors.Join(errs...)
}
