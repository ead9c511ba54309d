package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// quietly makes a part of the agent of one that cannot fail.
func quietly(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error { run(ctx); return nil }
}

// runVMParts begins what only an agent with VMs has.
func (a *Agent) runVMParts(part func(name string, run func(context.Context) error)) {
	if a.d.Hypervisor != nil {
		part("VM manager", quietly(a.d.Hypervisor.Run))
		part("orders", quietly(a.afterUnfencing(a.d.Unfencer, a.executor.Run)))
		part("starts", quietly(a.findStarted))
		part("migrations away", quietly(a.moveLoop))
		part("responses", quietly(a.respondLoop))
		part("offers", quietly(a.offerLoop))
		if a.d.Firmware != nil {
			part("firmware state", quietly(a.replicateFirmware))
		}
	}
	if a.d.Guests != nil {
		part("guests", quietly(a.readyLoop))
		part("pulses of guests", quietly(a.pulseLoop))
	}
}

// Run is the agent's life: until the context ends, Leave was called, or
// something failed that only a new process can mend.
func (a *Agent) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var parts sync.WaitGroup
	part := func(name string, run func(context.Context) error) {
		parts.Go(func() {
			if err := run(ctx); err != nil && ctx.Err() == nil {
				a.fail(fmt.Errorf("%s: %w", name, err))
			}
		})
	}
	part("gossip", a.cluster.Run)
	part("election", a.election.Run)
	part("API port", a.mux.Run)
	part("API", a.serve)
	part("reports of others", a.serveReports)
	part("migrations", a.receiveLoop)
	part("credentials", quietly(a.d.Credentials.Run))
	part("end of the certificate", quietly(a.watchCertificate))
	for _, m := range a.monitors {
		part("store", m.Run)
	}
	a.runVMParts(part)
	if len(a.monitors) > 0 {
		part("poison pills", quietly(a.pillLoop))
	}
	if slices.ContainsFunc(a.cfg.HostIDs(), a.obeysPills) {
		part("poison pills of others", quietly(a.withdrawLoop))
	}
	part("inventory", quietly(a.watch.run))
	if a.d.Notifier != nil {
		part("notifications", quietly(a.d.Notifier.Run))
	}
	if a.d.Disks != nil {
		part("disks of suspects", quietly(a.watchDisks))
	}
	if a.d.Room != nil {
		part("data disk", quietly(a.watchDataDisk))
	}
	part("bootstrap", a.bootstrap)
	part("pending audit entries", quietly(a.recordPending))
	part("other masters", a.watchMasters)
	part("voters", quietly(a.keepVoters))
	part("isolation", quietly(a.isolationLoop))
	part("judgement", quietly(a.judgeLoop))
	part("flight recorder", quietly(a.record))
	part("duty", quietly(a.dutyLoop))
	if a.cfg.Restart.HostFailures > 0 {
		part("capacity", quietly(a.capacityLoop))
	}
	part("readiness", quietly(a.readinessLoop))
	part("needs of VMs", quietly(a.surveyLoop))
	if len(a.d.LockReleases) > 0 {
		part("lock release", quietly(func(ctx context.Context) { a.lockReleaseLoop(ctx, a.d.LockReleases) }))
	}
	part("reports", quietly(a.reportLoop))
	part("touch with the master", quietly(a.keepInTouch))
	part("definitions", quietly(a.keepLoop))
	part("gossip meta", quietly(a.tellGossip))
	part("fence devices", quietly(a.testDevices))

	endWatchdog := a.runWatchdog(ctx)
	var err error
	select {
	case <-ctx.Done():
	case err = <-a.fatal:
		a.log.Error("the agent ends", "error", err)
	}
	stop()
	if !within(endLimit, func() { parts.Wait(); a.owned.Wait() }) {
		err = errors.Join(err, ErrStuck)
	}
	if !within(time.Second, endWatchdog) {
		err = errors.Join(err, ErrStuck)
	}
	a.transport.CloseIdleConnections()
	if obsolete, ok := errors.AsType[*obsoleteLedger](err); ok && !errors.Is(err, ErrStuck) && a.election.Close() == nil {
		return a.setLedgerAside(obsolete)
	}
	return err
}

// endLimit is how long the end of an agent may take: as long as one start that
// was begun, with some room.
const endLimit = startTimeout + 15*time.Second

// ErrStuck is returned by Run when a part did not end in time, such as a write to
// a disk that hangs. Goroutines are left behind; only the end of the process helps.
var ErrStuck = errors.New("a part of the agent does not end")

// within says whether wait came back in time.
func within(limit time.Duration, wait func()) bool {
	done := make(chan struct{})
	go func() { defer close(done); wait() }()
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

// fail ends the agent.
func (a *Agent) fail(err error) {
	select {
	case a.fatal <- err:
	default:
	}
}
