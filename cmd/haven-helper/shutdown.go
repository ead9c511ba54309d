package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/systemd"
)

// stopAllowance is the time that the helper needs to stop afterwards.
const stopAllowance = 10 * time.Second

// awaitAutoShutdown delays the helper's stop, for at most limit, while libvirt's own daemon stops the guests in a
// shutdown of the host. systemd stops the helper after libvirt-guests, but before that daemon. A last heartbeat that
// still listed the guests would get the host fenced in a long reboot.
func awaitAutoShutdown(ctx context.Context, heartbeats *helper.Heartbeats, limit time.Duration, log *slog.Logger) {
	if limit == 0 {
		return
	}
	service.Notify(log, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (limit+stopAllowance).Microseconds()))
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	shuttingDown, err := systemd.Stopping(ctx)
	if err != nil {
		log.Warn("cannot find out whether this host is shutting down", "error", err)
	}
	if shuttingDown && !heartbeats.AwaitNoVMs(ctx) {
		log.Warn("libvirt has not stopped all guests in time; this host may be fenced if it stays away", "waited", limit)
	}
}
