package agent

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/guestwatch"
	"github.com/haven-ha/haven/internal/agent/host/imageowner"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/host/readmit"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

func (a *Agent) newVMs() *vms.Parts {
	return vms.New(vms.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Disks: a.d.Disks, ListVMsWithoutLibvirt: a.hyp.Dormant,
		Firmware: a.hyp.Firmware, Guests: a.hyp.Guests, Histories: a.hyp.Histories, Host: a.d.Host, Hypervisor: a.hyp.Libvirt,
		Incarnation: a.d.Incarnation, Log: a.log, Migrator: a.hyp.Migrator, Needs: a.hyp.Needs, Starts: a.hyp.Starts, WritableDisks: a.hyp.WritableDisks,
		BackingFiles: a.hyp.BackingFiles, CandidatesFile: a.d.CandidatesFile, AsideFiles: a.d.AsideFiles,
		Revisions: a.hyp.Revisions, Storage: a.hyp.Storage,
		State: a.d.State, Stopper: a.hyp.Stopper, AutostartStore: a.d.Taken, Remediator: a.hyp.Remediator,
		Clock: a.clock, Evidence: a.ev, Executor: a.executor, Inventory: a.vmWatcher, Ledger: a.ledger, Mux: a.mux,
		Peers: a.peers, Tasks: &a.taskGoroutines, Throttle: a.logThrottle,
		Capabilities: a.inventory, Consensus: a.consensus, DiskProbe: a.detect.DiskProbe, Heartbeats: a.heartbeat,
		Hosts: a.members, Notices: a.notices, SelfCheck: a.detect.SelfCheck,
		Leaving:      func() haven.LeaveReason { return a.report.Leaving() },
		Registered:   func() bool { return a.report.Registered() },
		ReportSoon:   func() { a.report.ReportSoon() },
		ExpectReboot: func(id haven.VMID) { a.guestwatch.ExpectReboot(id) },
		Owners: func(ctx context.Context, q peer.OwnersRequest) (peer.Owners, error) {
			master, known := a.consensus.Master()
			if !known {
				return peer.Owners{}, haven.ErrNotMaster
			}
			return a.peers.Owners.Call(ctx, master, q)
		},
	})
}

func (a *Agent) newReadmit() *readmit.Server {
	return readmit.New(readmit.Deps{
		Boot: a.d.Boot, Host: a.d.Host, Log: a.log, Stopper: a.hyp.Stopper,
		Executor: a.executor, Inventory: a.vmWatcher,
		Consensus: a.consensus, Power: a.power,
	})
}

func (a *Agent) newStartGuard() *startguard.Guard {
	return startguard.New(startguard.Deps{
		Boot: a.d.Boot, Config: a.cfg, Host: a.d.Host, Hook: a.hyp.Guard, Log: a.log,
		Inventory: a.vmWatcher, Orders: a.vms.Orders, Peers: a.peers, Throttle: a.logThrottle,
		Master: a.consensus.Master, Publish: a.notices.Publish,
		Audit: func(act ledger.Act) error { return a.operator.Audit.RecordLater(act) },
	})
}

func (a *Agent) newGuestWatch() *guestwatch.Watcher {
	return guestwatch.New(guestwatch.Deps{
		Boot: a.d.Boot, Log: a.log, Observer: a.hyp.GuestObserver,
		Inventory: func() haven.Inventory {
			inv, _, _, _ := a.vmWatcher.Get()
			return inv
		},
		AskMaster: func(ctx context.Context, q peer.GuestRecordsRequest) (peer.GuestRecords, error) {
			master, known := a.consensus.Master()
			if !known {
				return peer.GuestRecords{}, haven.ErrNotMaster
			}
			return a.peers.GuestRecords.Call(ctx, master, q)
		},
		ReportSoon: func() { a.report.ReportSoon() },
	})
}

func (a *Agent) newKeyring() *keyring.Ring {
	return keyring.New(keyring.Deps{
		Config: a.cfg, GossipKeyFile: a.d.GossipKeyFile, Host: a.d.Host, Log: a.log,
		RereadGossipKeys: a.d.RereadGossipKeys,
		Ledger:           a.ledger, Peers: a.peers, Throttle: a.logThrottle,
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

func (a *Agent) newLockCheck() *lockcheck.Checker {
	return lockcheck.New(lockcheck.Deps{
		Config: a.cfg, Host: a.d.Host, Boot: a.d.Boot, Log: a.log, NFS: a.d.NFS, Step: a.d.LockRelease,
		Consensus: a.consensus, Inventory: a.vmWatcher, Ledger: a.ledger, Peers: a.peers, Throttle: a.logThrottle,
	})
}

func (a *Agent) newImageOwners() *imageowner.Watcher {
	if a.d.ImageOwners == nil {
		return nil
	}
	return imageowner.New(imageowner.Deps{
		Host: a.d.Host, Log: a.log, Machine: a.d.ImageOwners, ViewLedger: a.ledger.View, Publish: a.notices.Publish,
	})
}

func (a *Agent) newReport() *report.Reporter {
	return report.New(report.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host,
		Hypervisor: a.hyp.Libvirt, Incarnation: a.d.Incarnation, Log: a.log, State: a.d.State, UUID: a.d.UUID,
		Version: a.d.Version, DiskFaults: a.hyp.DiskHealth.Faults, Ceph: a.d.Ceph, UnlistedAddresses: a.power.UnlistedAddresses,
		Clock: a.clock, Evidence: a.ev, Executor: a.executor, Inventory: a.vmWatcher, Ledger: a.ledger, Mux: a.mux, Peers: a.peers,
		Capabilities: a.inventory, Consensus: a.consensus, DataDisk: a.datadisk, Definitions: a.vms.Definitions,
		Detector: a.detect.Loop, Health: a.vms.Health, Heartbeats: a.heartbeat, Hosts: a.members,
		Revoked: a.revoked, UnsquashedMounts: a.imageOwners.Unsquashed, DeletableTPMs: a.imageOwners.DeletableTPMs, Guests: a.guestwatch,
		Guard: a.guard, Paths: a.paths, Orders: a.vms.Orders, SelfFence: a.selffence, Transition: a.transition, Settings: a.settings,
	})
}
