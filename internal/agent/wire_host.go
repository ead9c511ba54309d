package agent

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/datadisk"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/host/readmit"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/agent/watch/transition"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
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
		Throttle:   a.quiet,
		ReportSoon: func() { a.report.Soon() },
	})
}

func (a *Agent) newConsensus() *consensus.Node {
	return consensus.New(consensus.Deps{
		Applied: a.d.Applied, Asked: a.d.Asked, Boot: a.d.Boot, Config: a.cfg, GossipKeys: a.d.GossipKeys,
		Host: a.d.Host, Log: a.d.Log, Net: a.net, OpenStore: a.d.OpenStore, Raft: a.d.Raft, Version: a.d.Version,
		Executor: a.executor, Ledger: a.ledger, Mux: a.mux, Peers: a.peers, Throttle: a.quiet,
		Hosts:           a.members,
		BorrowSnapshots: func() (snaps []storagebeat.Snapshot, done func()) { return a.heartbeat.BorrowSnapshots() },
		Fail:            a.fail,
		Leaving:         func() haven.LeaveReason { return a.report.Leaving() },
		DataDiskProblem: func() *peer.DataDisk { return a.datadisk.Problem() },
		Redirect:        func() { a.report.Redirect() },
		ReportSoon:      func() { a.report.Soon() },
		Searched:        func() error { return a.heartbeat.Searched() },
		Snapshots:       func() []storagebeat.Snapshot { return a.heartbeat.Snapshots() },
		Wake:            func() { a.detect.Loop.Wake() },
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
		Config: a.cfg, Host: a.d.Host, Log: a.log, Room: a.d.Room, Space: a.d.Space,
		Throttle:   a.quiet,
		Notices:    a.notices,
		ReportSoon: func() { a.report.Soon() },
	})
}

func (a *Agent) newHeartbeat() *heartbeat.Stores {
	return heartbeat.New(heartbeat.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Host: a.d.Host, Incarnation: a.d.Incarnation,
		Log: a.d.Log, State: a.d.State, Stores: a.d.Stores, OpenStore: a.d.OpenStore,
		Consensus: a.consensus, Hosts: a.members, Startup: &a.ev.Startup,
		Isolated:     func() bool { return a.detect.SelfCheck.Isolated() },
		WatchedBeats: a.watchedBeats,
	})
}

func (a *Agent) newPower() *power.Devices {
	return power.New(power.Deps{
		Boottime: a.d.Boottime, Config: a.cfg, Host: a.d.Host, Log: a.log,
		Fences: a.fences, Storage: a.storageFences, Build: a.d.Fences, Secrets: a.d.Secrets,
		Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned, Throttle: a.quiet,
		Consensus: a.consensus, Hosts: a.members, Notices: a.notices,
		Reliable: func() bool { return a.detect.Loop.Reliable() },
		Suspects: func(host haven.HostID) bool { return a.detect.Loop.Suspects(host) },
		Wake:     func() { a.detect.Loop.Wake() },
	})
}

func (a *Agent) newDetect() *detect.Parts {
	return detect.New(detect.Deps{
		Boot: a.d.Boot, Config: a.cfg, Disks: a.d.Disks, Echo: a.d.Echo, Helper: a.d.Helper, Host: a.d.Host,
		Hypervisor: a.d.Hypervisor != nil, Log: a.log, Metrics: a.d.Metrics, Net: a.net, Recordings: a.d.Recordings,
		Version: a.d.Version,
		Clock:   a.clock, Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned,
		Throttle:  a.quiet,
		Consensus: a.consensus, Heartbeats: a.heartbeat, Hosts: a.members, Notices: a.notices, Power: a.power,
		ViewWatchdog: func() *client.WatchdogView { return a.selffence.ViewWatchdog() },
	})
}

func (a *Agent) newSelfFence() *selffence.Guard {
	return selffence.New(selffence.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, GossipKeys: a.d.GossipKeys, Host: a.d.Host, Log: a.log,
		Metrics: a.d.Metrics, Reset: a.hyp.Reset, Watchdog: a.d.Watchdog,
		Evidence: a.ev, Executor: a.executor, Peers: a.peers, Tasks: &a.owned, Throttle: a.quiet,
		Consensus: a.consensus, Heartbeats: a.heartbeat, Notices: a.notices,
		ReportSoon: func() { a.report.Soon() },
	})
}

func (a *Agent) newTransition() *transition.Tracker {
	return transition.New(transition.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Ledger: a.ledger, SaveSettled: a.d.SaveSettled,
		Consensus: a.consensus, Detector: a.detect.Loop, Heartbeats: a.heartbeat, Hosts: a.members, SelfFence: a.selffence,
	})
}

func (a *Agent) newKdump() *kdump.Listener {
	return kdump.New(kdump.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Net: a.d.Net, Throttle: a.quiet,
		Keys: a.selffence.SealKeys,
		BootOf: func(host haven.HostID) (boot haven.BootID) {
			a.ledger.View(func(s *ledger.State, _ ledger.Position) {
				if h := s.Hosts[host]; h != nil {
					boot = h.Boot
				}
			})
			return boot
		},
	})
}

func (a *Agent) newVMs() *vms.Parts {
	return vms.New(vms.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Disks: a.d.Disks, Dormant: a.hyp.Dormant,
		Firmware: a.hyp.Firmware, Guests: a.hyp.Guests, Histories: a.hyp.Histories, Host: a.d.Host, Hypervisor: a.hyp.Libvirt,
		Incarnation: a.d.Incarnation, Log: a.log, Migrator: a.hyp.Migrator, Needs: a.hyp.Needs, Starts: a.hyp.Starts, WritableDisks: a.hyp.WritableDisks,
		BackingFiles: a.hyp.BackingFiles,
		Revisions:    a.hyp.Revisions, Storage: a.hyp.Storage,
		State: a.d.State, Stopper: a.hyp.Stopper, Taken: a.d.Taken, Remediator: a.hyp.Remediator,
		Clock: a.clock, Evidence: a.ev, Executor: a.executor, Inventory: a.watch, Ledger: a.ledger, Mux: a.mux,
		Peers: a.peers, Tasks: &a.owned, Throttle: a.quiet,
		Capabilities: a.inventory, Consensus: a.consensus, DiskProbe: a.detect.DiskProbe, Heartbeats: a.heartbeat,
		Hosts: a.members, Notices: a.notices, SelfCheck: a.detect.SelfCheck,
		Leaving:    func() haven.LeaveReason { return a.report.Leaving() },
		Registered: func() bool { return a.report.Registered() },
		ReportSoon: func() { a.report.Soon() },
	})
}

func (a *Agent) newReadmit() *readmit.Server {
	return readmit.New(readmit.Deps{
		Boot: a.d.Boot, Host: a.d.Host, Log: a.log, Stopper: a.hyp.Stopper,
		Executor: a.executor, Inventory: a.watch,
		Consensus: a.consensus, Power: a.power,
	})
}

func (a *Agent) newKeyring() *keyring.Ring {
	return keyring.New(keyring.Deps{
		Config: a.cfg, GossipKeyFile: a.d.GossipKeyFile, Host: a.d.Host, Log: a.log,
		RereadGossipKeys: a.d.RereadGossipKeys,
		Ledger:           a.ledger, Peers: a.peers, Throttle: a.quiet,
		Consensus: a.consensus, SelfFence: a.selffence,
		SealsSecrets:    func(keyID string) bool { return a.settings.SealedUnder(keyID) || a.join.SealedUnder(keyID) },
		ResealFirmware:  func(ctx context.Context, keyID string) error { return a.master.Actions.ResealFirmware(ctx, keyID) },
		ResealHistories: func(ctx context.Context, keyID string) error { return a.master.Actions.ResealHistories(ctx, keyID) },
		ResealSecrets: func(ctx context.Context, keyID string) error {
			if err := a.settings.Reseal(ctx, keyID); err != nil {
				return err
			}
			return a.join.Reseal(ctx, keyID)
		},
	})
}

func (a *Agent) newReport() *report.Reporter {
	return report.New(report.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host,
		Hypervisor: a.hyp.Libvirt, Incarnation: a.d.Incarnation, Log: a.log, State: a.d.State, UUID: a.d.UUID,
		Version: a.d.Version, DiskFaults: a.hyp.DiskHealth.Faults,
		Evidence: a.ev, Executor: a.executor, Inventory: a.watch, Ledger: a.ledger, Mux: a.mux, Peers: a.peers,
		Capabilities: a.inventory, Consensus: a.consensus, DataDisk: a.datadisk, Definitions: a.vms.Definitions,
		Detector: a.detect.Loop, Health: a.vms.Health, Heartbeats: a.heartbeat, Hosts: a.members,
		Guard: a.guard, Paths: a.paths, Orders: a.vms.Orders, SelfFence: a.selffence, Transition: a.transition, Settings: a.settings,
	})
}
