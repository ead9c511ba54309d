package agent

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

func (a *Agent) newMembers() *membersList {
	return newMembersPart(membersDeps{
		Config: a.cfg,
	})
}

func (a *Agent) newInventory() *inventoryCapabilities {
	return newInventoryPart(inventoryDeps{
		Hypervisor: a.d.Hypervisor, Log: a.log,
		Throttle:   a.quiet,
		ReportSoon: func() { a.report.reportSoon() },
	})
}

func (a *Agent) newConsensus() *consensusNode {
	return newConsensusPart(consensusDeps{
		Applied: a.d.Applied, Asked: a.d.Asked, Boot: a.d.Boot, Config: a.cfg, GossipKeys: a.d.GossipKeys,
		Host: a.d.Host, Log: a.d.Log, Net: a.d.Net, Raft: a.d.Raft, Version: a.d.Version,
		Clock: a.clock, Executor: a.executor, Ledger: a.ledger, Mux: a.mux, Peers: a.peers, Throttle: a.quiet,
		Hosts:           a.members,
		BorrowSnapshots: func() (snaps []storagebeat.Snapshot, done func()) { return a.heartbeat.glance() },
		Fail:            a.fail,
		Leaving:         func() haven.LeaveReason { return a.report.leaving() },
		Problem:         func() *peer.DataDisk { return a.datadisk.ownDataDisk() },
		Redirect:        func() { a.report.redirect() },
		ReportSoon:      func() { a.report.reportSoon() },
		Searched:        func() error { return a.heartbeat.searched() },
		Snapshots:       func() []storagebeat.Snapshot { return a.heartbeat.snapshots() },
		Wake:            func() { a.detect.loop.kick() },
	})
}

func (a *Agent) newNotices() *noticesSender {
	return newNoticesPart(noticesDeps{
		Log: a.log, Metrics: a.d.Metrics, Notifier: a.d.Notifier,
		Consensus: a.consensus,
	})
}

func (a *Agent) newDatadisk() *datadiskMonitor {
	return newDatadiskPart(datadiskDeps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Room: a.d.Room, Space: a.d.Space,
		Throttle:   a.quiet,
		Notices:    a.notices,
		ReportSoon: func() { a.report.reportSoon() },
	})
}

func (a *Agent) newHeartbeat() *heartbeatStores {
	return newHeartbeatPart(heartbeatDeps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.d.Config, Host: a.d.Host, Incarnation: a.d.Incarnation,
		Log: a.d.Log, State: a.d.State, Stores: a.d.Stores,
		Consensus: a.consensus, Hosts: a.members,
		Isolated:     func() bool { return a.detect.selfCheck.saysIsolated() },
		WatchedBeats: a.watchedBeats,
	})
}

func (a *Agent) newPower() *powerDevices {
	return newPowerPart(powerDeps{
		Boottime: a.d.Boottime, Config: a.cfg, Fences: a.d.Fences, Host: a.d.Host, Log: a.log,
		Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned, Throttle: a.quiet,
		Consensus: a.consensus, Hosts: a.members, Notices: a.notices,
		Reliable: func() bool { return a.detect.loop.reliable() },
		Suspects: func(host haven.HostID) bool { return a.detect.loop.suspects(host) },
		Wake:     func() { a.detect.loop.kick() },
	})
}

func (a *Agent) newDetect() *detectParts {
	return newDetectPart(detectDeps{
		Boot: a.d.Boot, Config: a.cfg, Disks: a.d.Disks, Echo: a.d.Echo, Helper: a.d.Helper, Host: a.d.Host,
		Hypervisor: a.d.Hypervisor, Log: a.log, Metrics: a.d.Metrics, Net: a.d.Net, Recordings: a.d.Recordings,
		Version: a.d.Version,
		Clock:   a.clock, Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned,
		Throttle:  a.quiet,
		Consensus: a.consensus, Heartbeats: a.heartbeat, Hosts: a.members, Notices: a.notices, Power: a.power,
		ViewWatchdog: func() *client.WatchdogView { return a.selffence.viewWatchdog() },
	})
}

func (a *Agent) newSelffence() *selffenceGuard {
	return newSelffencePart(selffenceDeps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, GossipKeys: a.d.GossipKeys, Host: a.d.Host, Log: a.log,
		Metrics: a.d.Metrics, Reset: a.d.Reset, Watchdog: a.d.Watchdog,
		Evidence: a.ev, Executor: a.executor, Peers: a.peers, Tasks: &a.owned, Throttle: a.quiet,
		Consensus: a.consensus, Heartbeats: a.heartbeat, Notices: a.notices,
		ReportSoon: func() { a.report.reportSoon() },
	})
}

func (a *Agent) newVms() *vmsParts {
	return newVmsPart(vmsDeps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Disks: a.d.Disks, Dormant: a.d.Dormant,
		Firmware: a.d.Firmware, Guests: a.d.Guests, Host: a.d.Host, Hypervisor: a.d.Hypervisor,
		Incarnation: a.d.Incarnation, Log: a.log, Mover: a.d.Mover, Needs: a.d.Needs, Starts: a.d.Starts,
		State: a.d.State, Stopper: a.d.Stopper, Taken: a.d.Taken, Treater: a.d.Treater,
		Clock: a.clock, Evidence: a.ev, Executor: a.executor, Inventory: a.watch, Ledger: a.ledger, Mux: a.mux,
		Peers: a.peers, Tasks: &a.owned, Throttle: a.quiet,
		Capabilities: a.inventory, Consensus: a.consensus, DiskProbe: a.detect.diskProbe, Heartbeats: a.heartbeat,
		Hosts: a.members, Notices: a.notices, SelfCheck: a.detect.selfCheck,
		Leaving:    func() haven.LeaveReason { return a.report.leaving() },
		Registered: func() bool { return a.report.told() },
		ReportSoon: func() { a.report.reportSoon() },
	})
}

func (a *Agent) newKeyring() *keyringRing {
	return newKeyringPart(keyringDeps{
		Config: a.cfg, GossipKeyFile: a.d.GossipKeyFile, Host: a.d.Host, Log: a.log,
		RereadGossipKeys: a.d.RereadGossipKeys,
		Ledger:           a.ledger, Peers: a.peers,
		Consensus: a.consensus, SelfFence: a.selffence,
		ResealFirmware: func(ctx context.Context, keyID string) error { return a.master.actions.resealFirmware(ctx, keyID) },
	})
}

func (a *Agent) newReport() *reportReporter {
	return newReportPart(reportDeps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host,
		Hypervisor: a.d.Hypervisor, Incarnation: a.d.Incarnation, Log: a.log, State: a.d.State, UUID: a.d.UUID,
		Version:  a.d.Version,
		Evidence: a.ev, Executor: a.executor, Inventory: a.watch, Ledger: a.ledger, Mux: a.mux, Peers: a.peers,
		Capabilities: a.inventory, Consensus: a.consensus, DataDisk: a.datadisk, Definitions: a.vms.definitions,
		Detector: a.detect.loop, Health: a.vms.health, Heartbeats: a.heartbeat, Hosts: a.members,
		Orders: a.vms.orders, SelfFence: a.selffence,
	})
}
