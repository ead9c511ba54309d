package agent

import (
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/operator/bugreport"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/join"
	"github.com/haven-ha/haven/internal/agent/operator/membership"
	"github.com/haven-ha/haven/internal/agent/operator/messenger"
	"github.com/haven-ha/haven/internal/agent/operator/nfssetup"
	"github.com/haven-ha/haven/internal/agent/operator/overview"
	"github.com/haven-ha/haven/internal/agent/operator/rebalance"
	"github.com/haven-ha/haven/internal/agent/operator/rolling"
	"github.com/haven-ha/haven/internal/agent/operator/telemetry"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/client"
)

func (a *Agent) newDiagnose() *diagnose.Doctor {
	return diagnose.New(diagnose.Deps{
		Config: a.cfg, Disks: a.d.Disks, Helper: a.d.Helper, Host: a.d.Host, Hypervisor: a.hyp.Libvirt, Machine: a.d.Machine,
		Net: a.net, Paths: a.paths, Version: a.d.Version,
		Client: a.client, Ledger: a.ledger, Peers: a.peers,
		Consensus: a.consensus, Definitions: a.vms.Definitions, Guard: a.guard,
		Heartbeats: a.heartbeat, Planner: a.planner, Power: a.power,
		SelfCheck: a.detect.SelfCheck, SelfFence: a.selffence, Settings: a.settings,
		FailingGuests: func() []client.VM { return a.views.FailingGuests() },
	})
}

func (a *Agent) newBugReport() *bugreport.Collector {
	co := bugreport.New(bugreport.Deps{
		Config: a.cfg, Host: a.d.Host, Hypervisor: a.hyp.Libvirt, Machine: a.d.Machine, Logs: a.d.Logs,
		Recordings: a.d.Recordings, Secrets: a.d.Secrets, Version: a.d.Version,
		Client: a.client, Inventory: a.vmWatcher, Ledger: a.ledger, Peers: a.peers,
		Audit: a.operator.Audit, Consensus: a.consensus, Doctor: a.diagnose, Views: a.views,
	})
	a.operator.API.Add(co.Routes()...)
	return co
}

func (a *Agent) newViews() *views.Views {
	return views.New(views.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Hypervisor: a.hyp.Libvirt,
		Version: a.d.Version, Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Actions: a.master.Actions,
		Consensus: a.consensus, Detector: a.detect.Loop, Heartbeats: a.heartbeat, Hosts: a.members,
		Master: a.master.Reconciler, Planner: a.planner, Power: a.power, Reporter: a.report,
		SelfCheck: a.detect.SelfCheck, Platform: a.platform, Inventory: a.vmWatcher, Notices: a.notices,
		Rebalance: func() string { return a.rebalance.Summary() },
	})
}

func (a *Agent) newOperator() *operator.Parts {
	return operator.New(operator.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Notifier: a.d.Notifier, PendingActsFile: a.d.PendingActsFile,
		Version: a.d.Version, Client: a.client, Evidence: a.ev, Ledger: a.ledger, Peers: a.peers, Tasks: &a.taskGoroutines,
		Actions: a.master.Actions, Consensus: a.consensus, Detector: a.detect.Loop, Doctor: a.diagnose,
		Fencer: a.fence, Heartbeats: a.heartbeat, Hosts: a.members, Keyring: a.keyring, Master: a.master.Reconciler,
		Notices: a.notices, Planner: a.planner, Power: a.power, SelfCheck: a.detect.SelfCheck,
		Views: a.views, MasterServer: a.master.Server, Credentials: a.d.Credentials, Revoked: a.revoked,
	})
}

func (a *Agent) newOverview() *overview.Overview {
	return overview.New(overview.Deps{
		Config: a.cfg, Host: a.d.Host, Client: a.client, Evidence: a.ev, Ledger: a.ledger,
		Audit: a.operator.Audit, Consensus: a.consensus, Heartbeats: a.heartbeat, Hosts: a.members, Views: a.views,
		Planner: a.planner, PlatformProblems: a.platform.Problems,
	})
}

func (a *Agent) newTelemetry() *telemetry.Metrics {
	return telemetry.New(telemetry.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Hypervisor: a.hyp.Libvirt, Log: a.log,
		Version:  a.d.Version,
		Evidence: a.ev, Inventory: a.vmWatcher, Ledger: a.ledger,
		Consensus: a.consensus, DataDisk: a.datadisk, Detector: a.detect.Loop, Heartbeats: a.heartbeat,
		Hosts: a.members, Notices: a.notices, Paths: a.paths, Planner: a.planner, Power: a.power,
		Master: a.master.Reconciler, SelfCheck: a.detect.SelfCheck, Views: a.views,
	})
}

func (a *Agent) newMessenger() *messenger.Messenger {
	return messenger.New(messenger.Deps{
		Config: a.cfg, Host: a.d.Host, State: a.d.State, Log: a.log, SentMessages: a.d.SentMessages,
		Evidence: a.ev, Ledger: a.ledger, Peers: a.peers,
		Consensus: a.consensus, Notices: a.notices, Planner: a.planner, Views: a.views,
	})
}

// newJoin builds the part that admits hosts, and adds its routes to the operator API.
func (a *Agent) newJoin() *join.Server {
	sv := join.New(join.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Log: a.log, Net: a.d.Net, Secrets: a.d.Secrets, SignerFile: a.d.SignerFile,
		Client: a.client, Ledger: a.ledger, Peers: a.peers, Throttle: a.logThrottle,
		Audit: a.operator.Audit, Consensus: a.consensus, Notices: a.notices, Power: a.power, Settings: a.settings,
	})
	a.operator.API.Add(sv.Routes()...)
	return sv
}

func (a *Agent) newMembership() *membership.Keeper {
	k := membership.New(membership.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Log: a.log,
		Evidence: a.ev, Ledger: a.ledger, Mux: a.mux,
		Audit: a.operator.Audit, Commands: a.operator.Commands, Consensus: a.consensus, Hosts: a.members,
		Reporter: a.report, Revoked: a.revoked, Settings: a.settings,
		RestoreAutostarts: a.vms.Definitions.RestoreAutostartsAfterRemoval,
	})
	a.settings.AddGuard(k.Guard)
	a.operator.API.Add(k.Routes()...)
	return k
}

func (a *Agent) newRolling() *rolling.Driver {
	dr := rolling.New(rolling.Deps{
		Boot: a.d.Boot, Config: a.cfg, Host: a.d.Host, Log: a.log, Services: a.d.Services,
		Executor: a.executor, Inventory: a.vmWatcher, Ledger: a.ledger, Peers: a.peers,
		Audit: a.operator.Audit, Consensus: a.consensus, Detector: a.detect.Loop, Master: a.master.Reconciler,
		Notices: a.notices, Planner: a.planner, Settings: a.settings,
	})
	a.operator.API.Add(dr.Routes()...)
	return dr
}

func (a *Agent) newRebalance() *rebalance.Balancer {
	b := rebalance.New(rebalance.Deps{
		Config: a.cfg, Log: a.log, Ledger: a.ledger,
		Audit: a.operator.Audit, Consensus: a.consensus, Hosts: a.members, Master: a.master.Reconciler,
	})
	a.operator.API.Add(b.Routes()...)
	return b
}

func (a *Agent) newNFSSetup() *nfssetup.Setup {
	su := nfssetup.New(nfssetup.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Machine: a.d.NFSSetup, Secrets: a.d.Secrets,
		Ledger: a.ledger, Peers: a.peers, Throttle: a.logThrottle,
		Audit: a.operator.Audit, Consensus: a.consensus, Settings: a.settings,
	})
	a.operator.API.Add(su.Routes()...)
	return su
}
