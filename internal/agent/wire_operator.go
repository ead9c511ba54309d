package agent

func (a *Agent) newDiagnose() *diagnoseDoctor {
	return newDiagnosePart(diagnoseDeps{
		Config: a.cfg, Helper: a.d.Helper, Host: a.d.Host, Hypervisor: a.d.Hypervisor, Machine: a.d.Machine,
		Net: a.d.Net, Version: a.d.Version,
		Client: a.client, Clock: a.clock, Ledger: a.ledger, Peers: a.peers,
		Actions: a.master.actions, Consensus: a.consensus, Definitions: a.vms.definitions, Detector: a.detect.loop,
		Heartbeats: a.heartbeat, Master: a.master.reconciler, Planner: a.master.planner, Power: a.power,
		Prober: a.detect.prober, SelfCheck: a.detect.selfCheck, SelfFence: a.selffence,
	})
}

func (a *Agent) newOperator() *operatorParts {
	return newOperatorPart(operatorDeps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Hypervisor: a.d.Hypervisor, Log: a.log,
		Notifier: a.d.Notifier, PendingActsFile: a.d.PendingActsFile, Version: a.d.Version,
		Client: a.client, Clock: a.clock, Evidence: a.ev, Ledger: a.ledger, Peers: a.peers, Tasks: &a.owned,
		Actions: a.master.actions, Consensus: a.consensus, Detector: a.detect.loop, Doctor: a.diagnose,
		Fencer: a.fence, Heartbeats: a.heartbeat, Hosts: a.members, Keyring: a.keyring, Master: a.master.reconciler,
		Notices: a.notices, Planner: a.master.planner, Power: a.power, Reporter: a.report,
		SelfCheck: a.detect.selfCheck,
	})
}

func (a *Agent) newTelemetry() *telemetryMetrics {
	return newTelemetryPart(telemetryDeps{
		Config: a.cfg, Credentials: a.d.Credentials, Host: a.d.Host, Hypervisor: a.d.Hypervisor, Log: a.log,
		Version:  a.d.Version,
		Evidence: a.ev, Inventory: a.watch, Ledger: a.ledger,
		Consensus: a.consensus, DataDisk: a.datadisk, Detector: a.detect.loop, Heartbeats: a.heartbeat,
		Hosts: a.members, Notices: a.notices, Planner: a.master.planner, Power: a.power,
		SelfCheck: a.detect.selfCheck, Views: a.operator.views,
	})
}
