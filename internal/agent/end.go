package agent

import (
	"context"
	"errors"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/operator/membership"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
)

// awaitEnd returns when ctx ends, or with the error that ends the agent. resign stops its Raft server.
func (a *Agent) awaitEnd(ctx context.Context, resign func()) error {
	select {
	case <-ctx.Done():
		return nil
	case err := <-a.fatal:
		resign() // It must not lead while it waits for the watchdog (P3).
		// The log comes second, because it blocks if the system disk hangs.
		if armed := a.disarmBeforeEnd(ctx); armed != nil {
			a.log.Error("could not stop the watchdog before the agent ends", "error", armed)
		}
		if !errors.Is(err, membership.ErrRemoved) && !errors.Is(err, paths.ErrNewAddress) {
			a.log.Error("the agent is stopping after a fatal error", "error", err)
		}
		return err
	}
}

// disarmBeforeEnd stops the watchdog of an agent that ends by itself, while its reports and heartbeats
// can still announce that. Nothing is written to the data directory. If the next agent could not start
// and take the device over, this one keeps trying until the host would be reset anyway (P12).
func (a *Agent) disarmBeforeEnd(ctx context.Context) error {
	w := a.selffence.Watchdog
	w.DisarmForGood()
	err := w.WaitDisarmed(ctx, selffence.DisarmLimit)
	if err != nil && !a.canStartAgain() {
		err = w.WaitDisarmed(ctx, w.LongestSilence())
	}
	return err
}

// canStartAgain reports whether the configuration is valid and the data directory takes a write.
func (a *Agent) canStartAgain() bool {
	written := make(chan error, 1)
	return a.settings.State().BadFile == "" && within(time.Second, func() { written <- a.d.Room() }) && <-written == nil
}
