package mutants

// takeoverMutants are the mistakes around cloud managers.
func takeoverMutants() []mutant {
	const sim, dir, ledger = "internal/testkit/sim", "internal/recovery/takeover/", "internal/ledger"
	return []mutant{
		{
			name: "a cloud manager's call without a reply is repeated at once", promise: "P1", file: dir + "guest.go",
			old: "case g.tr.began.Before(g.tr.arrivedBy(g.Call)):", new: "case false:", tests: sim, only: "^TestCloudCallWithoutReply$",
		},
		{
			name: "a cloud manager's lagging read is taken for a failure", promise: "P1", file: dir + "guest.go",
			old: "hadNoEffect && !current:", new: "hadNoEffect && !current && false:", tests: dir,
		},
		{
			name: "the ledger takes a second call to a cloud manager for one guest", promise: "P1", file: ledger + "/platform_call.go",
			old: "case g.Call.Open() || (g.Call.State == CallAccepted && g.Call.Step == c.Call.Step):", new: "case false:", tests: ledger, only: "TestPlatformGuards",
		},
		{
			name: "a cloud manager is called about a host that has rebooted", promise: "P2", file: ledger + "/platform.go",
			old: " || in.Proof.Kind == haven.ProofReboot", new: "", tests: ledger, only: "TestPlatformGuards",
		},
		{
			name: "a cloud manager is called while disarmed", promise: "P6", file: ledger + "/platform_call.go",
			old: "if !s.ArmedFor(t.Incident) {", new: "if false {", tests: ledger, only: "TestPlatformGuards",
		},
		{
			name: "a cloud manager is called about a host that runs without its agent", promise: "P1", file: dir + "hold.go",
			old: "outlived.Is == haven.No && rebooted.Is == haven.Yes:", new: "false:", tests: sim, only: "^TestCloud$/without_its_agent",
		},
		{
			name: "a cloud manager evacuates a guest that is on another host", promise: "P1", file: dir + "elsewhere.go",
			old: "m.has(id, vm).Suggested() {", new: "false {", tests: sim, only: "^TestCloud$/present",
		},
		{
			name: "a host is powered on before its cloud manager has listed its guests", promise: "P1", file: "internal/recovery/incident_takeover.go",
			old: "managed || s.TakingOver(in)", new: "managed && s.TakingOver(in)", tests: "internal/recovery", only: "^TestTakeoverIsAwaited",
		},
		{
			name: "a storage cut ends the fencing of a cloud manager's host", promise: "P7", file: "internal/recovery/incident_takeover.go",
			old: "return view.Managed && (", new: "return false && (", tests: sim, only: "^TestCloudStorageCutIsNoProof$",
		},
		{
			name: "an operator's mark in a cloud manager is cleared", promise: "P4", file: dir + "host.go",
			old: " && !state.Marked}", new: "}", tests: dir,
		},
		{
			name: "a cloud manager's guest is taken for absent from a host that no longer reports", promise: "P5", file: dir + "elsewhere.go",
			old: "m.has(g.tr.seenOn, g.VM).Is == haven.No {", new: "true {", tests: dir,
		},
		{
			name: "a new master calls a cloud manager before the hosts have reported", promise: "P1", file: dir + "elsewhere.go",
			old: "m.in.Now.Sub(m.began) >= reportWait {", new: "true {", tests: dir,
		},
		{
			name: "CloudStack restarts all guests of a host although one runs elsewhere", promise: "P1", file: dir + "host.go",
			old: "state.RecoversAll && m.anyElsewhere", new: "false && m.anyElsewhere", tests: dir,
		},
		{
			name: "CloudStack's mark waits for the agent that it keeps out", promise: "P7", file: "vmrestart/cloudstack/hosts.go",
			old: "case p.Marked:", new: "case p.Marked && h.State == \"Up\":", tests: "test/real/platforms", only: "^TestCloudStackFailover$",
		},
		{
			name: "a CloudStack host counts as in service before it is Up", promise: "P7", file: "internal/recovery/takeover/mark.go",
			old: " && !state.Joining:", new: ":", tests: "test/real/platforms", only: "^TestCloudStackReturn$",
		},
		{
			name: "a mark that an operator set again in CloudStack is cleared", promise: "P4", file: "internal/recovery/takeover/mark.go",
			old: "case state.Marked && tr.back.cleared:", new: "case false:", tests: "test/real/platforms", only: "^TestCloudStackReturn$",
		},
		{
			name: "a VM that CloudStack lists on its destination is not followed", promise: "P7", file: "internal/recovery/takeover/host.go",
			old: ", Reported: m.toLookUp(s, h, in)", new: "", tests: "test/real/platforms", only: "^TestCloudStackMigration$",
		},
		{
			name: "a lost start in CloudStack counts as arrived", promise: "P1", file: "vmrestart/cloudstack/recover.go",
			old: "if last.listed {", new: "if true {", tests: "test/real/platforms", only: "^TestCloudStackLostStart$",
		},
		{
			name: "a forced stop races with CloudStack's HA worker", promise: "P4", file: "vmrestart/cloudstack/recover.go",
			old: "stepStop, h.State == \"Down\"", new: "stepStop, false", tests: "test/real/platforms", only: "^TestCloudStackWithoutDegraded$",
		},
		{
			name: "the wait for CloudStack's HA worker ignores its queue", promise: "P7", file: "internal/recovery/takeover/automatic.go",
			old: "host.activeAt = m.in.Now", new: "host.activeAt = time.Time{}", tests: "test/real/platforms", only: "^TestCloudStackPrefersItsHAWorker$",
		},
		{
			name: "a CloudStack VM is stopped on a lagging inventory", promise: "P4", file: "internal/recovery/takeover/restart.go",
			old: "m.deferredFor(g.tr, reportWait):", new: "false:", tests: "test/real/platforms", only: "^TestCloudStackQuickReboot$",
		},
	}
}
