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
		part("orders", quietly(a.vms.orders.afterUnfencing(a.d.Unfencer, a.executor.Run)))
		part("starts", quietly(a.vms.orders.findStarted))
		part("migrations away", quietly(a.vms.migrations.moveLoop))
		part("responses", quietly(a.vms.responses.respondLoop))
		part("offers", quietly(a.inventory.offerLoop))
		if a.d.Firmware != nil {
			part("firmware state", quietly(a.vms.orders.replicateFirmware))
		}
	}
	if a.d.Guests != nil {
		part("guests", quietly(a.vms.health.readyLoop))
		part("pulses of guests", quietly(a.vms.health.pulseLoop))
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
	part("gossip", a.consensus.cluster.Run)
	part("election", a.consensus.election.Run)
	part("API port", a.mux.Run)
	part("API", a.serve)
	part("reports of others", a.master.server.serveReports)
	part("migrations", a.vms.migrations.receiveLoop)
	part("credentials", quietly(a.d.Credentials.Run))
	part("end of the certificate", quietly(a.telemetry.watchCertificate))
	for _, m := range a.heartbeat.monitors {
		part("store", m.Run)
	}
	a.runVMParts(part)
	if len(a.heartbeat.monitors) > 0 {
		part("poison pills", quietly(a.selffence.pillLoop))
	}
	if slices.ContainsFunc(a.cfg.HostIDs(), a.selffence.obeysPills) {
		part("poison pills of others", quietly(a.fence.withdrawLoop))
	}
	part("inventory", quietly(a.watch.run))
	if a.d.Notifier != nil {
		part("notifications", quietly(a.d.Notifier.Run))
	}
	if a.d.Disks != nil {
		part("disks of suspects", quietly(a.detect.diskProbe.watchDisks))
	}
	if a.d.Room != nil {
		part("data disk", quietly(a.datadisk.watchDataDisk))
	}
	part("bootstrap", a.consensus.bootstrap)
	part("pending audit entries", quietly(a.operator.audit.recordPending))
	part("other masters", a.consensus.watchMasters)
	part("voters", quietly(a.consensus.keepVoters))
	part("isolation", quietly(a.detect.selfCheck.isolationLoop))
	part("judgement", quietly(a.detect.loop.judgeLoop))
	part("flight recorder", quietly(a.detect.loop.record))
	part("duty", quietly(a.master.reconciler.dutyLoop))
	if a.cfg.Restart.HostFailures > 0 {
		part("capacity", quietly(a.master.planner.capacityLoop))
	}
	part("readiness", quietly(a.master.planner.readinessLoop))
	part("needs of VMs", quietly(a.master.planner.surveyLoop))
	if len(a.d.LockReleases) > 0 {
		part("lock release", quietly(func(ctx context.Context) { a.fence.lockReleaseLoop(ctx, a.d.LockReleases) }))
	}
	part("reports", quietly(a.report.reportLoop))
	part("touch with the master", quietly(a.report.keepInTouch))
	part("definitions", quietly(a.vms.definitions.keepLoop))
	part("gossip meta", quietly(a.consensus.tellGossip))
	part("fence devices", quietly(a.power.testDevices))

	endWatchdog := a.selffence.runWatchdog(ctx)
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
	if obsolete, ok := errors.AsType[*obsoleteLedger](err); ok && !errors.Is(err, ErrStuck) && a.consensus.election.Close() == nil {
		return a.consensus.setLedgerAside(obsolete)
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
