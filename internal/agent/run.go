package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/vms"
)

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
	part("gossip", a.consensus.Gossip.Run)
	part("election", a.consensus.Election.Run)
	part("API port", a.mux.Run)
	part("API", a.serve)
	part("reports of others", a.master.Server.RunReportLines)
	part("migrations", a.vms.Migrations.RunTarget)
	part("credentials", quietly(a.d.Credentials.Run))
	part("end of the certificate", quietly(a.telemetry.RunCertificateWatch))
	for _, m := range a.heartbeat.Monitors {
		part("store", m.Run)
	}
	a.runVMParts(part)
	if len(a.heartbeat.Monitors) > 0 {
		part("poison pills", quietly(a.selffence.RunPills))
	}
	if slices.ContainsFunc(a.cfg.HostIDs(), a.selffence.ObeysPills) {
		part("poison pills of others", quietly(a.fence.RunPillWithdrawal))
	}
	part("inventory", quietly(a.watch.Run))
	if a.d.Notifier != nil {
		part("notifications", quietly(a.d.Notifier.Run))
	}
	if a.d.Disks != nil {
		part("disks of suspects", quietly(a.detect.DiskProbe.RunReads))
	}
	if a.d.Room != nil {
		part("data disk", quietly(a.datadisk.Run))
	}
	part("bootstrap", a.consensus.RunBootstrap)
	part("pending audit entries", quietly(a.operator.Audit.RecordPending))
	part("other masters", a.consensus.WatchMasters)
	part("voters", quietly(a.consensus.RunVoterKeeper))
	part("isolation", quietly(a.detect.SelfCheck.RunSelfCheck))
	part("judgement", quietly(a.detect.Loop.Run))
	part("flight recorder", quietly(a.detect.Loop.RunRecorder))
	part("duty", quietly(a.master.Reconciler.Run))
	if a.cfg.Restart.HostFailures > 0 {
		part("capacity", quietly(a.master.Planner.RunCapacity))
	}
	part("readiness", quietly(a.master.Planner.RunReadiness))
	part("needs of VMs", quietly(a.master.Planner.RunSurvey))
	if len(a.d.LockReleases) > 0 {
		part("lock release", quietly(func(ctx context.Context) { a.fence.RunLockRelease(ctx, a.d.LockReleases) }))
	}
	part("reports", quietly(a.report.Run))
	part("touch with the master", quietly(a.report.RunKeepAlive))
	part("definitions", quietly(a.vms.Definitions.Run))
	part("gossip meta", quietly(a.consensus.RunGossipUpdates))
	part("fence devices", quietly(a.power.RunTests))

	endWatchdog := a.selffence.RunWatchdog(ctx)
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
	if obsolete, ok := errors.AsType[*consensus.ObsoleteLedger](err); ok && !errors.Is(err, ErrStuck) && a.consensus.Election.Close() == nil {
		return a.consensus.SetLedgerAside(obsolete)
	}
	return err
}

// endLimit is how long the end of an agent may take: as long as one start that
// was begun, with some room.
const endLimit = vms.StartTimeout + 15*time.Second

// ErrStuck is returned by Run when a part did not end in time, such as a write to
// a disk that hangs. Goroutines are left behind; only the end of the process helps.
var ErrStuck = errors.New("a part of the agent does not end")

// fail ends the agent.
func (a *Agent) fail(err error) {
	select {
	case a.fatal <- err:
	default:
	}
}

// runVMParts begins what only an agent with VMs has.
func (a *Agent) runVMParts(part func(name string, run func(context.Context) error)) {
	if a.d.Hypervisor != nil {
		part("VM manager", quietly(a.d.Hypervisor.Run))
		part("orders", quietly(a.vms.Orders.AfterUnfencing(a.d.Unfencer, a.executor.Run)))
		part("starts", quietly(a.vms.Orders.RunStartWatch))
		part("migrations away", quietly(a.vms.Migrations.RunSource))
		part("responses", quietly(a.vms.Responses.Run))
		part("offers", quietly(a.inventory.Run))
		if a.d.Firmware != nil {
			part("firmware state", quietly(a.vms.Orders.RunFirmwareReplication))
		}
	}
	if a.d.Guests != nil {
		part("guests", quietly(a.vms.Health.RunConditions))
		part("pulses of guests", quietly(a.vms.Health.RunGuestChecks))
	}
}

// quietly makes a part of the agent of one that cannot fail.
func quietly(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error { run(ctx); return nil }
}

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
