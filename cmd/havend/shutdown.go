package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/logind"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/sys/systemd"
)

// leaveVMs delays the host's shutdown until response.shutdown has been applied to its VMs. It runs
// while the service stops, because a stopping service can repeatedly extend its timeout, whereas a
// logind delay lock lasts only five seconds.
func leaveVMs(ctx context.Context, a *agent.Agent, log *slog.Logger) {
	announced, cancel := context.WithTimeout(ctx, leaveTimeout)
	err := a.Announce(announced, haven.LeaveShutdown)
	cancel()
	if err != nil {
		log.Warn("could not notify all hosts of the shutdown", "error", err)
	}
	if err := a.LeaveVMs(ctx, func(more time.Duration) { extendStopTimeout(log, more) }); err != nil {
		log.Warn("the host is shutting down with VMs still on it", "error", err)
	}
}

// watchShutdown notifies the cluster as soon as this host begins to shut down, before any service is
// stopped, and again if the shutdown is cancelled.
func watchShutdown(ctx context.Context, a *agent.Agent, log *slog.Logger) {
	w := logind.Watcher{Log: log, OnShutdown: func(ctx context.Context, coming bool) {
		reason := haven.LeaveNone
		if coming {
			reason = haven.LeaveShutdown
		}
		if err := a.Announce(ctx, reason); err != nil {
			log.Warn("could not notify all hosts of the shutdown", "coming", coming, "error", err)
		}
	}}
	w.Run(ctx)
}

// leaveReason distinguishes a stop of the agent from a shutdown of the host. Without any answer it
// returns LeaveStopped, because a shutdown would move or stop the VMs.
func leaveReason(ctx context.Context, a *agent.Agent, log *slog.Logger) haven.LeaveReason {
	if reason := a.Leaving(); reason != haven.LeaveNone {
		return reason
	}
	if askSystemd(ctx, log, systemd.Stopping) {
		return haven.LeaveShutdown
	}
	return cmp.Or(a.Leaving(), haven.LeaveStopped) // logind may have announced it meanwhile.
}

// noteShutdownGoal tells the agent whether the host's shutdown is a reboot or a power-off.
func noteShutdownGoal(ctx context.Context, a *agent.Agent, log *slog.Logger) {
	switch askSystemd(ctx, log, systemd.ShutdownGoal) {
	case systemd.GoalReboot:
		log.Info("this host is rebooting")
		a.NoteReboot()
	case systemd.GoalPowerOff:
		log.Info("this host is powering off")
		a.NotePowerOff()
	case systemd.GoalUnknown:
	}
}

// askSystemd returns the answer to a question, and keeps systemd from killing the agent meanwhile.
func askSystemd[T any](ctx context.Context, log *slog.Logger, question func(context.Context) (T, error)) T {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for pause := time.Second; sleep.For(ctx, pause); pause = 10 * time.Second {
			extendStopTimeout(log, time.Minute)
		}
	}()
	answer, err := question(ctx)
	if err != nil {
		log.Warn("cannot find out whether this host is shutting down or rebooting", "error", err)
	}
	return answer
}

// extendStopTimeout asks systemd for more time, and for the time to leave the cluster afterwards.
func extendStopTimeout(log *slog.Logger, more time.Duration) {
	service.Notify(log, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (more+leaveTimeout).Microseconds()))
}
