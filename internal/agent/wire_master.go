package agent

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/master/platform"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// runMasterTasks runs the tasks that start and end with each term as master.
func (a *Agent) runMasterTasks(ctx context.Context) {
	a.master.Reconciler.RunTasks(ctx,
		a.master.Surveyor.RunNeeds,
		a.master.Surveyor.RunNetworks,
		a.master.Surveyor.RunStorage,
		a.master.Reconciler.Boots.Run,
		a.master.Reconciler.RunGuestLists,
		a.master.Reconciler.RunLeaseChecks,
		a.planner.RunCapacity,
		a.planner.RunReadiness,
		a.planner.RunStandby,
		a.planner.RunHelperChecks,
		a.rebalance.Run,
		a.rolling.Run,
		a.messenger.RunAsMaster,
		func(ctx context.Context, m *master.Term) { a.fence.RunLockRelease(ctx, m.Leadership) },
		func(ctx context.Context, m *master.Term) { a.fence.RunLeases(ctx, m.Leadership) },
		func(ctx context.Context, _ *master.Term) { a.fence.RunHelperTests(ctx) },
		func(ctx context.Context, _ *master.Term) {
			_ = a.runWhileEnabled(watchesHardware, a.power.RunSensors)(ctx)
		},
		func(ctx context.Context, m *master.Term) { a.platform.RunTakeovers(ctx, m.Leadership) },
		func(ctx context.Context, _ *master.Term) { a.membership.RunRemovals(ctx) },
		func(ctx context.Context, _ *master.Term) { a.keyring.RunReseal(ctx) },
		func(ctx context.Context, _ *master.Term) { a.revoked.RunRecord(ctx) },
		func(ctx context.Context, _ *master.Term) { a.nfssetup.RunNewHosts(ctx) },
	)
}

func (a *Agent) newFence() *fence.Fencer {
	return fence.New(fence.Deps{
		Config: a.cfg, Echo: a.d.Echo, Host: a.d.Host, Log: a.log, EndLease: a.d.EndLease,
		NFS: a.d.NFS, RBD: a.d.RBD, Step: a.d.LockRelease,
		Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.taskGoroutines,
		Consensus: a.consensus, Detector: a.detect.Loop, Heartbeats: a.heartbeat, Hosts: a.members,
		Notices: a.notices, Power: a.power, Prober: a.detect.Prober, SelfFence: a.selffence,
		BeforeRelease: func(ctx context.Context, term *consensus.Leadership, incident haven.IncidentID) error {
			return a.master.Actions.BeforeLockRelease(ctx, term, incident)
		},
	})
}

func (a *Agent) newMaster() *master.Parts {
	return master.New(master.Deps{
		Config: a.cfg, Disks: a.d.Disks, Host: a.d.Host, Log: a.log,
		Metrics: a.d.Metrics, Version: a.d.Version,
		Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Mux: a.mux, Peers: a.peers, Refusals: a.refusals,
		Requests: a.requests, Tasks: &a.taskGoroutines, Throttle: a.logThrottle,
		Consensus: a.consensus, Detector: a.detect.Loop, Dumps: a.kdump, Fencer: a.fence, Hosts: a.members,
		Notices: a.notices, Orders: a.vms.Orders, Power: a.power, Transition: a.transition, Settings: a.settings,
		Heartbeats: a.heartbeat, Revoked: a.revoked,
		NextHops: func(m *master.Term) map[haven.HostID]recovery.NextHops { return a.planner.VotersHops(m) },
	})
}

func (a *Agent) newPlatform() *platform.Manager {
	return platform.New(platform.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Open: a.d.Platform,
		Ledger: a.ledger, Consensus: a.consensus, Notices: a.notices, Hosts: a.hostViews,
		Recovery: func() recovery.Config { return a.master.Reconciler.RecoveryConfig() },
	})
}

// hostViews returns the master's current view of each host, or nil if the term is over.
func (a *Agent) hostViews(term *consensus.Leadership) map[haven.HostID]recovery.HostView {
	m := a.master.Reconciler.CurrentTerm()
	if m == nil || m.Leadership != term {
		return nil
	}
	in, reports := a.master.Reconciler.CurrentInput(m)
	a.ledger.View(func(s *ledger.State, _ ledger.Position) { a.master.Reconciler.FillLedgerViews(s, &in, reports) })
	a.planner.AddDormantInventories(in.Hosts)
	return in.Hosts
}

func (a *Agent) newPlanner() *predict.Planner {
	return predict.New(predict.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, HasMounts: a.d.Machine != nil, Host: a.d.Host, Version: a.d.Version,
		Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Peers: a.peers,
		Actions: a.master.Actions, Consensus: a.consensus, DataDisk: a.datadisk, Detector: a.detect.Loop, Heartbeats: a.heartbeat,
		Hosts: a.members, Master: a.master.Reconciler, Notices: a.notices, Platform: a.platform, Power: a.power,
		Prober: a.detect.Prober, SelfCheck: a.detect.SelfCheck, Settings: a.settings, Survey: a.master.Surveyor,
		DiskProbe: a.detect.DiskProbe, LockTests: a.lockcheck, Paths: a.paths, Helper: a.d.Helper,
		Log: a.log, NextHops: a.d.NextHops, StoreServers: a.d.Machine.StoreServers,
		OwnSetup: func() peer.Setup { return a.report.Setup() },
	})
}
