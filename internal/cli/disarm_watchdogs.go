package cli

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// How long 'haven disarm' waits for the watchdogs to stop, and how often it looks.
const (
	watchdogsWait  = 10 * time.Second
	watchdogsEvery = 250 * time.Millisecond
)

// awaitWatchdogs waits until no watchdog can reset its host, and warns of each that still can.
func (a *app) awaitWatchdogs(ctx context.Context, to *target) {
	waiting, cancel := context.WithTimeout(ctx, watchdogsWait)
	defer cancel()
	runs := func(h client.Host) bool {
		return h.WatchdogMayRun || (h.Watchdog != nil && h.Proof == nil && !h.Watchdog.Stopped)
	}
	hosts, err := fetch[[]client.Host](ctx, to, "/v1/hosts")
	for err == nil && slices.ContainsFunc(hosts, runs) && sleep.For(waiting, watchdogsEvery) {
		hosts, err = fetch[[]client.Host](ctx, to, "/v1/hosts")
	}
	switch {
	case err != nil:
		a.warnf("cannot check that no watchdog runs; repeat this command: %v", err)
	case slices.ContainsFunc(hosts, runs):
		for _, h := range hosts {
			if runs(h) {
				a.warnf("could not stop the watchdog of %s, so it can still RESET that host. %s", h.Host, watchdogFix(h))
			}
		}
	case !a.json() && slices.ContainsFunc(hosts, func(h client.Host) bool { return h.WatchdogStandby != "" }):
		a.printWrapped("", "All watchdogs are stopped.")
	}
}

// watchdogFix says why a host has not stopped its watchdog, and what to do.
func watchdogFix(h client.Host) string {
	switch {
	case !h.Connected:
		return "Its agent does not report to the master. Repeat this command when it does."
	case h.WatchdogStandby == "":
		return "The master has not asked it to yet. Repeat this command, or set fencing.watchdog.device to \"\"."
	}
	return "For the cause, run 'haven status' there."
}
