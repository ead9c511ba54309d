package agent

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/internal/agent/watch/netwatch"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/agent/watch/transition"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

func (a *Agent) newHeartbeat() *heartbeat.Stores {
	return heartbeat.New(heartbeat.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, Host: a.d.Host, Incarnation: a.d.Incarnation,
		Log: a.d.Log, State: a.d.State, Stores: a.d.Stores, OpenStore: a.d.OpenStore,
		Consensus: a.consensus, Hosts: a.members, Startup: &a.ev.Startup,
		Isolated:        func() bool { return a.detect.SelfCheck.Isolated() },
		HeartbeatSource: a.heartbeatCallbacks,
	})
}

func (a *Agent) newPower() *power.Devices {
	return power.New(power.Deps{
		Boottime: a.d.Boottime, Config: a.cfg, Host: a.d.Host, Log: a.log,
		Fences: a.fences, Storage: a.storageFences, Build: a.d.Fences, Secrets: a.d.Secrets,
		Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.taskGoroutines, Throttle: a.logThrottle,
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
		Version: a.d.Version, Ceph: a.d.Ceph,
		Clock: a.clock, Evidence: a.ev, Executor: a.executor, Ledger: a.ledger, Peers: a.peers, Tasks: &a.taskGoroutines,
		Throttle:  a.logThrottle,
		Consensus: a.consensus, Heartbeats: a.heartbeat, Hosts: a.members, Notices: a.notices, Power: a.power,
		ViewWatchdog: func() *client.WatchdogView { return a.selffence.ViewWatchdog() },
		ViewLease:    func() *client.LeaseView { return a.selffence.Lease.View() },
	})
}

func (a *Agent) newSelfFence() *selffence.Guard {
	return selffence.New(selffence.Deps{
		Boot: a.d.Boot, Boottime: a.d.Boottime, Config: a.cfg, GossipKeys: a.d.GossipKeys, Host: a.d.Host, Log: a.log,
		Metrics: a.d.Metrics, Reset: a.hyp.Reset, Watchdog: a.d.Watchdog, Gate: a.d.Gate,
		Evidence: a.ev, Executor: a.executor, Peers: a.peers, Tasks: &a.taskGoroutines, Throttle: a.logThrottle,
		Consensus: a.consensus, Heartbeats: a.heartbeat, Notices: a.notices,
		ReportSoon: func() { a.report.ReportSoon() }, NobodyCouldTakeOver: a.detect.Loop.NobodyCouldTakeOver,
		// The master's list may lack a VM that has just arrived, and the start guard's one that was just protected.
		Protected:      func() []haven.VMID { return append(a.vms.Definitions.ProtectedIDs(), a.guard.Protected()...) },
		Running:        a.runningVMs,
		WhyNoLease:     a.whyNoLease,
		ShutDownOthers: func(ctx context.Context, protected []haven.VMID) { a.vms.Definitions.ShutDownOthers(ctx, protected) },

		WhyMountsForbidLease: func() string { return a.lockcheck.WhyNoLease() },
	})
}

func (a *Agent) runningVMs() []haven.VMID {
	running, _ := a.vmWatcher.Running() // Even an old list shows which VMs have started.
	return running
}

// whyNoLease returns what this host's network or NFS mounts have against a storage lease, or "". The master knows
// only the next hops of voters.
func (a *Agent) whyNoLease() string {
	inv, _, _, _ := a.vmWatcher.Get()
	if router := a.planner.RouterAmong(inv); router != "" {
		return recovery.WhyRouterForbidsLease(router)
	}
	return a.lockcheck.WhyNoLease()
}

func (a *Agent) newTransition() *transition.Tracker {
	return transition.New(transition.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Ledger: a.ledger, SaveSettled: a.d.SaveSettled,
		Consensus: a.consensus, Detector: a.detect.Loop, Heartbeats: a.heartbeat, Hosts: a.members, SelfFence: a.selffence,
	})
}

func (a *Agent) newKdump() *kdump.Listener {
	return kdump.New(kdump.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Net: a.d.Net, Throttle: a.logThrottle,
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

func (a *Agent) newNetWatch() *netwatch.Watcher {
	return netwatch.New(netwatch.Deps{
		Config: a.cfg, Host: a.hyp.GuestNetworks, Keys: a.selffence.SealKeys,
		Run: fmt.Sprintln(a.d.Host, a.d.Boot, a.d.State, a.d.Incarnation),
		CheckMaster: func(from haven.HostID, term haven.Term) error {
			current, _ := a.consensus.Master()
			return consensus.CheckMaster(from, current, term, a.executor.Highest())
		},
	})
}
