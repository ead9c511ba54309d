package agent

import (
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/telemetry"
	"github.com/haven-ha/haven/internal/agent/operator/views"
)

func (a *Agent) newPlanner() *predict.Planner {
	return predict.New(predict.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, HasMounts: a.d.Machine != nil, Host: a.d.Host, Version: a.d.Version,
		Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Peers: a.peers,
		Actions: a.master.Actions, Consensus: a.consensus, DataDisk: a.datadisk, Detector: a.detect.Loop, Heartbeats: a.heartbeat,
		Hosts: a.members, Master: a.master.Reconciler, Notices: a.notices, Platform: a.platform, Power: a.power,
		Prober: a.detect.Prober, SelfCheck: a.detect.SelfCheck, Settings: a.settings, Survey: a.master.Surveyor,
		DiskProbe: a.detect.DiskProbe, LockTests: a.lockcheck, Paths: a.paths, Helper: a.d.Helper,
	})
}

func (a *Agent) newDiagnose() *diagnose.Doctor {
	return diagnose.New(diagnose.Deps{
		Config: a.cfg, Helper: a.d.Helper, Host: a.d.Host, Hypervisor: a.hyp.Libvirt, Machine: a.d.Machine,
		Net: a.net, Paths: a.paths, Version: a.d.Version,
		Client: a.client, Ledger: a.ledger, Peers: a.peers,
		Consensus: a.consensus, Definitions: a.vms.Definitions, Guard: a.guard,
		Heartbeats: a.heartbeat, Planner: a.planner, Power: a.power,
		SelfCheck: a.detect.SelfCheck, SelfFence: a.selffence, Settings: a.settings,
	})
}

func (a *Agent) newViews() *views.Views {
	return views.New(views.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Hypervisor: a.hyp.Libvirt,
		Version: a.d.Version, Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Actions: a.master.Actions,
		Consensus: a.consensus, Detector: a.detect.Loop, Heartbeats: a.heartbeat, Hosts: a.members,
		Master: a.master.Reconciler, Planner: a.planner, Power: a.power, Reporter: a.report,
		SelfCheck: a.detect.SelfCheck, Platform: a.platform,
		Rebalance: func() string { return a.rebalance.Summary() },
	})
}

func (a *Agent) newOperator() *operator.Parts {
	return operator.New(operator.Deps{
		Config: a.cfg, Host: a.d.Host, Log: a.log, Notifier: a.d.Notifier, PendingActsFile: a.d.PendingActsFile,
		Version: a.d.Version, Client: a.client, Evidence: a.ev, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned,
		Actions: a.master.Actions, Consensus: a.consensus, Detector: a.detect.Loop, Doctor: a.diagnose,
		Fencer: a.fence, Heartbeats: a.heartbeat, Hosts: a.members, Keyring: a.keyring, Master: a.master.Reconciler,
		Notices: a.notices, Planner: a.planner, Power: a.power, SelfCheck: a.detect.SelfCheck,
		Views: a.views, Admission: a.master.Server,
	})
}

func (a *Agent) newTelemetry() *telemetry.Metrics {
	return telemetry.New(telemetry.Deps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Hypervisor: a.hyp.Libvirt, Log: a.log,
		Version:  a.d.Version,
		Evidence: a.ev, Inventory: a.watch, Ledger: a.ledger,
		Consensus: a.consensus, DataDisk: a.datadisk, Detector: a.detect.Loop, Heartbeats: a.heartbeat,
		Hosts: a.members, Notices: a.notices, Paths: a.paths, Planner: a.planner, Power: a.power,
		Master: a.master.Reconciler, SelfCheck: a.detect.SelfCheck, Views: a.views,
	})
}
