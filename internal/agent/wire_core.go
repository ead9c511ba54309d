package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/datadisk"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/agent/core/revoked"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

func (a *Agent) newMembers() *members.List {
	return members.New(members.Deps{
		Config: a.cfg, Host: a.d.Host, Ledger: a.ledger,
	})
}

func (a *Agent) newInventory() *inventory.Capabilities {
	return inventory.New(inventory.Deps{
		Hypervisor: a.hyp.Libvirt, Log: a.log,
		Throttle:   a.logThrottle,
		ReportSoon: func() { a.report.ReportSoon() },
	})
}

func (a *Agent) newConsensus() *consensus.Node {
	return consensus.New(consensus.Deps{
		TraceApplied: a.d.Applied, OnRaftRequest: a.d.Asked, Boot: a.d.Boot, Config: a.cfg, GossipKeys: a.d.GossipKeys,
		Host: a.d.Host, Log: a.d.Log, Net: a.net, OpenStore: a.d.OpenStore, Raft: a.d.Raft, Version: a.d.Version,
		Executor: a.executor, Ledger: a.ledger, Mux: a.mux, Peers: a.peers, Throttle: a.logThrottle,
		Hosts:                a.members,
		BorrowSnapshots:      func() (snaps []storagebeat.Snapshot, done func()) { return a.heartbeat.BorrowSnapshots() },
		Fail:                 a.fail,
		Leaving:              func() haven.LeaveReason { return a.report.Leaving() },
		DataDiskProblem:      func() *peer.DataDisk { return a.datadisk.Problem() },
		MasterMayHaveChanged: func() { a.report.CancelReportToOldMaster() },
		ReportSoon:           func() { a.report.ReportSoon() },
		CheckStoresSearched:  func() error { return a.heartbeat.CheckSearched() },
		Snapshots:            func() []storagebeat.Snapshot { return a.heartbeat.Snapshots() },
		WakeDetector:         func() { a.detect.Loop.Wake() },
		ServedStorage: func() map[haven.HostID]haven.ServedStorage {
			return a.ev.ServedStorage(a.members.Hypervisors(), time.Now())
		},
	})
}

func (a *Agent) newSettings() *settings.Store {
	return settings.New(settings.Deps{
		Cache: a.d.Settings, Config: a.cfg, Host: a.d.Host, Log: a.log, ReadFile: a.d.ReadFile, ReadLocal: a.d.ReadLocal, CheckFile: a.d.CheckFile,
		Save: a.d.SaveSettings, Secrets: cmp.Or(a.d.Secrets, config.NewSecrets(a.log)),
		Evidence: a.ev, Ledger: a.ledger, Peers: a.peers, Throttle: a.logThrottle,
		Consensus: a.consensus, Hosts: a.members,
		Audit:            func() settings.Audit { return a.operator.Audit },
		ReportSoon:       func() { a.report.ReportSoon() },
		TransitionReason: func() string { return a.transition.WhyWaiting() },
		CheckCuts:        func(next *config.Config) error { return a.power.CheckCuts(next) },
		TestDevices: func(ctx context.Context, p *settings.Proposal) error {
			return a.power.TestCandidate(ctx, p.New, p.Secrets, p.ChangedSecrets)
		},
	})
}

// Settings returns the part that keeps the cluster's settings.
func (a *Agent) Settings() *settings.Store { return a.settings }

func (a *Agent) newRevoked() *revoked.List {
	return revoked.New(revoked.Deps{
		Credentials: a.d.Credentials, File: a.d.RevokedFile, Log: a.log,
		Consensus: a.consensus, Ledger: a.ledger, Peers: a.peers, Throttle: a.logThrottle,
		CutConnections: a.mux.CloseUntrusted,
	})
}

func (a *Agent) newNotices() *notices.Sender {
	return notices.New(notices.Deps{
		Log: a.log, Metrics: a.d.Metrics, Notifier: a.d.Notifier,
		Consensus: a.consensus, Ledger: a.ledger,
	})
}

func (a *Agent) newDataDisk() *datadisk.Monitor {
	return datadisk.New(datadisk.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, CheckWritable: a.d.Room, MeasureSpace: a.d.Space,
		Throttle:   a.logThrottle,
		Notices:    a.notices,
		ReportSoon: func() { a.report.ReportSoon() },
	})
}

func (a *Agent) newPaths() *paths.Monitor {
	m := paths.New(paths.Deps{
		Address: a.d.Config.Hosts[a.d.Host].Address, Config: a.cfg, Host: a.d.Host, Log: a.log, Net: a.d.Net,
		Credentials: a.d.Credentials, PathMTU: a.d.PathMTU,
		Evidence: a.ev, Ledger: a.ledger, Peers: a.peers, Stack: a.net, Throttle: a.logThrottle,
		Consensus: a.consensus, Hosts: a.members, Notices: a.notices, Settings: a.settings,
		Leave: a.Leave, Leaving: a.Leaving,
	})
	a.settings.AddGuard(m.Guard)
	return m
}
