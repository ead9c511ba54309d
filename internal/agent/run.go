package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
)

// Run runs all parts until the context ends, or until one fails in a way that only a restart can
// fix.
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
	voting, resign := context.WithCancel(ctx)
	defer resign()
	part("election", func(context.Context) error { return a.consensus.Election.Run(voting) })
	part("API port", a.mux.Run)
	part("API", a.serve)
	part("report server", a.master.Server.RunReportLines)
	part("migrations", a.vms.Migrations.RunTarget)
	part("credentials", infallible(a.d.Credentials.Run))
	part("certificate renewal", infallible(a.join.RunRenewal))
	part("signer import", infallible(a.join.RunImport))
	part("certificate expiry", infallible(a.telemetry.RunCertificateWatch))
	part("stores", infallible(a.heartbeat.Run))
	a.runMembershipParts(part)
	if a.d.Hypervisor != nil {
		a.runVMParts(part)
	}
	a.runFencingParts(part)
	part("departures", infallible(a.vmWatcher.RestoreDepartures(a.d.Departures, a.log)))
	part("inventory", infallible(a.vmWatcher.Run))
	part("notifications", infallible(func(ctx context.Context) { a.notices.Run(ctx, a.cfg) }))
	part("messages", infallible(a.messenger.RunWithoutMaster))
	part("sent messages", infallible(a.messenger.RunSave))
	part("disk activity", infallible(a.detect.DiskProbe.RunReads))
	part("data disk", infallible(a.datadisk.Run))
	part("settings", infallible(a.settings.Run))
	part("configuration file", infallible(a.settings.WatchFile))
	part("bootstrap", a.consensus.RunBootstrap)
	part("pending audit entries", infallible(a.operator.Audit.RecordPending))
	part("dashboard logins", infallible(func(ctx context.Context) { a.operator.API.Sessions.RunSave(ctx, a.log) }))
	part("other masters", a.consensus.WatchMasters)
	part("voters", infallible(a.consensus.RunVoterKeeper))
	part("voter lists", infallible(a.consensus.RunVoterListUpdates))
	part("isolation", infallible(a.detect.SelfCheck.RunSelfCheck))
	part("detector", infallible(a.detect.Loop.Run))
	part("flight recorder", infallible(a.detect.Loop.RunRecorder))
	part("reconcile loop", infallible(a.master.Reconciler.Run))
	part("master's tasks", infallible(a.runMasterTasks))
	part("cloud manager", infallible(a.platform.RunSurvey))
	part("reports", infallible(a.report.Run))
	part("master keep-alive", infallible(a.report.RunKeepAlive))
	part("definitions", infallible(a.vms.Definitions.Run))
	part("gossip meta", infallible(a.consensus.RunGossipUpdates))

	endWatchdog := a.selffence.RunWatchdog(ctx)
	err := a.awaitEnd(ctx, resign)
	stop()
	if !finishesWithin(shutdownTimeout, func() { parts.Wait(); a.taskGoroutines.Wait() }) {
		err = errors.Join(err, ErrStuck)
	}
	if !finishesWithin(time.Second, endWatchdog) {
		err = errors.Join(err, ErrStuck)
	}
	a.power.Close()
	a.transport.CloseIdleConnections()
	_ = a.net.Close() // Its sockets hold no data.
	if obsolete, ok := errors.AsType[*consensus.ObsoleteLedgerError](err); ok && !errors.Is(err, ErrStuck) && a.consensus.Election.Close() == nil {
		return a.consensus.SetLedgerAside(obsolete)
	}
	return err
}

// shutdownTimeout bounds the agent's shutdown. It leaves time for a VM start that has already begun.
const shutdownTimeout = vms.StartTimeout + 15*time.Second

// ErrStuck is returned by Run when a part did not stop in time, for example in a write to a hung
// disk. Goroutines are left behind, so the process must exit.
var ErrStuck = errors.New("a component of the agent did not stop in time")

// fail stops the agent with an error.
func (a *Agent) fail(err error) {
	select {
	case a.fatal <- err:
	default:
	}
}

// runFencingParts starts the parts that test fence devices, gather proofs and act on them.
func (a *Agent) runFencingParts(part func(name string, run func(context.Context) error)) {
	part("fence settings", infallible(a.power.RunFollow))
	part("fence devices", infallible(a.power.RunTests))
	part("fence device retests", infallible(a.planner.RunDeviceRetests))
	part("BMC sessions", infallible(a.power.RunSessions))
	part("poison pills", a.runWhileEnabled(func(c *config.Config) bool {
		return len(c.Heartbeat.Stores)+len(a.d.Stores) > 0 && c.Hosts[a.d.Host].Role != haven.RoleWitness
	}, a.selffence.RunPills))
	part("poison pill withdrawal", infallible(a.fence.RunPillWithdrawal))
	part("storage lease", infallible(a.selffence.Lease.Run))
	part("crash dumps", infallible(a.kdump.Run))
	if a.d.LockRelease != nil || a.d.NFS != nil {
		part("lock release tests", infallible(a.lockcheck.Run))
	}
}

// runMembershipParts starts the parts that change and follow the host list.
func (a *Agent) runMembershipParts(part func(name string, run func(context.Context) error)) {
	part("host list", a.followHostList)
	part("revocations", infallible(a.revoked.Run))
	part("revocation file", infallible(a.revoked.RunSave))
	part("addresses", a.paths.Follow)
	part("network paths", infallible(a.paths.Run))
	if a.d.PathMTU != nil {
		part("MTU tests", infallible(a.paths.RunMTUTests))
	}
	if a.d.Machine != nil {
		part("set-up", infallible(a.watchSetup))
	}
	if a.d.Ceph != nil {
		part("Ceph", infallible(a.d.Ceph.Run))
	}
	part("transition", a.transition.Run)
	part("membership questions", infallible(a.membership.ServeMembershipQueries))
	part("membership", a.membership.WatchMembership)
}

// watchSetup keeps the facts about this host's set-up up to date for its reports.
func (a *Agent) watchSetup(ctx context.Context) {
	served := diagnose.ServedDisks{ViewLedger: a.ledger.View}
	a.report.WatchSetup(ctx, func(cfg *config.Config, host haven.HostID) peer.Setup {
		return a.d.Machine.Setup(cfg, host, a.vmStorage(), served.Of(host))
	})
}

// vmStorage returns the mount points and block devices that hold disks of VMs. A witness has none.
func (a *Agent) vmStorage() []string {
	if a.hyp.Storage == nil {
		return nil
	}
	return a.hyp.Storage.InUse()
}

// runVMParts starts the loops that only a hypervisor has.
func (a *Agent) runVMParts(part func(name string, run func(context.Context) error)) {
	part("libvirt", infallible(a.hyp.Libvirt.Run))
	part("orders", infallible(a.vms.Orders.AfterUnfencing(a.d.Unfencer, a.executor.Run)))
	part("starts", infallible(a.vms.Orders.RunStartWatch))
	part("clean-up of orders", infallible(a.vms.Orders.RunJournalCleanup))
	part("clean-up of old definitions", infallible(a.vms.Definitions.RunAsideCleanup))
	part("deferred starts", infallible(a.vms.Definitions.RunDeferredStarts))
	part("migrations away", infallible(a.vms.Migrations.RunSource))
	part("responses", infallible(a.vms.Responses.Run))
	part("host capabilities", infallible(a.inventory.Run))
	part("writable disks", infallible(a.writableDisks.Run))
	part("backing files", infallible(a.backingFiles.Run))
	part("snapshot metadata", infallible(a.vms.Migrations.RunHistorySync))
	part("firmware state", infallible(a.vms.Orders.RunFirmwareReplication))
	part("start guard", infallible(a.guard.Run))
	part("libvirt hook", infallible(a.guard.Serve))
	part("network probe", a.runWhileEnabled(func(c *config.Config) bool { return c.Response.NetworkLost.Probe }, a.netwatch.RunProbe))
	part("storage tests", infallible(a.hyp.Storage.Run))
	part("mount points", infallible(func(ctx context.Context) { a.report.WatchMounts(ctx, a.hyp.Unmounted, a.hyp.Storage) }))
	part("disk health checks", infallible(a.hyp.DiskHealth.Run))
	if a.d.KernelParts != nil {
		part("kernel's parts", a.runWhileEnabled(watchesHardware, func(ctx context.Context) { a.report.WatchKernelParts(ctx, a.d.KernelParts) }))
	}
	if a.imageOwners != nil {
		part("image owners", infallible(a.imageOwners.RunOwners))
		part("export tests", infallible(a.imageOwners.RunExports))
	}
	part("guests", infallible(a.vms.Health.RunConditions))
	part("trials of start conditions", infallible(a.vms.Health.RunTrials))
	part("guest health checks", infallible(a.vms.Health.RunGuestChecks))
	part("guest status", infallible(a.guestwatch.Run))
	part("load measurement", infallible(func(ctx context.Context) { a.vmWatcher.MeasureUsage(ctx, a.hyp.Usage, a.log) }))
	part("last-alive stamp", infallible(a.report.KeepStamp(a.d.LastAlive)))
}

// watchesHardware reports whether the parts of hosts are read.
func watchesHardware(cfg *config.Config) bool {
	return cfg.Response.Hardware.Action != haven.HardwareOff
}

// runWhileEnabled adapts a loop that runs only while the settings ask for it.
func (a *Agent) runWhileEnabled(wanted func(*config.Config) bool, run func(context.Context)) func(context.Context) error {
	return infallible(func(ctx context.Context) {
		config.Follow(ctx, config.Select(a.cfg, wanted), func(ctx context.Context, on bool) {
			if on {
				run(ctx)
			}
		})
	})
}

// infallible adapts a loop that cannot fail.
func infallible(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error { run(ctx); return nil }
}

// finishesWithin reports whether wait returned within the limit.
func finishesWithin(limit time.Duration, wait func()) bool {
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
