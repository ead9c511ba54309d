package agent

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
func (a *Agent) Announce(ctx context.Context, reason haven.LeaveReason) error {
	if a.leaving() == reason {
		return nil
	}
	if err := a.cluster.Announce(reason); err != nil {
		return err // It has left already.
	}
	a.mu.Lock()
	a.leave = reason
	a.mu.Unlock()
	a.dog.disarm(reason == haven.LeaveShutdown)
	a.log.Info("what this agent is about to do is announced", "leaving", reason)
	var errs []error
	if master, ok := a.master(); ok {
		if err := a.tellLeaving(ctx, master); err != nil {
			errs = append(errs, fmt.Errorf("tell the master: %w", err))
		}
	}
	if len(a.monitors) > 0 {
		a.waitForBeat(ctx)
	}
	return errors.Join(errs...)
}

// tellLeaving tells the master in a report of its own. The next regular one may
// overtake it, again and again on a busy machine; what counts is that one was taken.
func (a *Agent) tellLeaving(ctx context.Context, master haven.HostID) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	a.mu.Lock()
	a.leaveTold = false // what an earlier master heard does not count
	a.mu.Unlock()
	for {
		_, err := a.tell(ctx, master, a.makeReport(), a.peers.Report.Call)
		a.mu.Lock()
		told := a.leaveTold
		a.mu.Unlock()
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

// depart tells the master and gossip that this agent stops, and disarms the watchdog.
func (a *Agent) depart(ctx context.Context, reason haven.LeaveReason) error {
	a.mu.Lock()
	a.leave = reason
	a.mu.Unlock()
	a.dog.disarm(true)
	var errs []error
	if master, ok := a.master(); ok {
		errs = append(errs, a.tellLeaving(ctx, master))
	}
	errs = append(errs, a.dog.disarmed(ctx), a.cluster.Leave(ctx, reason))
	return errors.Join(errs...)
}
