package agent

import (
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/operator/membership"
)

// awaitEnd blocks until ctx ends or a part of the agent reports a fatal error. After a fatal error it calls
// resign, which stops the agent's Raft server, then disarms the watchdog and returns the error.
func (a *Agent) awaitEnd(ctx context.Context, resign func()) error {
	select {
	case <-ctx.Done():
		return nil
	case err := <-a.fatal:
		resign() // The agent must not remain the master while it waits for the watchdog to be disarmed (P3).
		// Disarm before logging, because logging blocks if the system disk hangs.
		if armed := a.disarmBeforeEnd(ctx); armed != nil {
			a.log.Error("could not stop the watchdog or withdraw the storage lease before the agent ends", "error", armed)
		}
		if !errors.Is(err, membership.ErrRemoved) && !errors.Is(err, paths.ErrNewAddress) {
			a.log.Error("the agent is stopping after a fatal error", "error", err)
		}
		return err
	}
}

// disarmBeforeEnd disarms the watchdog and withdraws the storage lease before the agent exits on a fatal error, and
// returns an error if that fails. It runs while reports and heartbeats can still announce it to other hosts, and
// does not need a writable data directory.
//
// If disarming fails, a restarted agent normally takes the watchdog over. If a restart would fail, this agent
// keeps trying until the watchdog would reset the host anyway (P12).
func (a *Agent) disarmBeforeEnd(ctx context.Context) error {
	a.selffence.DisarmPermanently()
	err := a.selffence.WaitDisarmed(ctx)
	if w := a.selffence.Watchdog; w.Running() && !a.canStartAgain() {
		err = w.WaitDisarmed(ctx, w.LongestSilence())
	}
	return err
}

// canStartAgain reports whether a new agent process could start: the configuration file is valid, and a test
// write to the data directory succeeds within a second.
func (a *Agent) canStartAgain() bool {
	written := make(chan error, 1)
	return a.settings.State().BadFile == "" && finishesWithin(time.Second, func() { written <- a.d.Room() }) && <-written == nil
}
