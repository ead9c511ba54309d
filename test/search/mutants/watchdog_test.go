package mutants

// watchdogMutants break the order in which a watchdog is stopped and armed again.
func watchdogMutants() []mutant {
	const keeper, tests = "fencing/watchdog/keeper.go", "fencing/watchdog"
	return []mutant{
		{
			name: "watchdog order: it stops before the cluster knows", promise: "P2", file: keeper, tests: tests,
			old: "k.disarming && (len(k.record.Guarantees) == 0 || k.disarmWritten)", new: "k.disarming",
		},
		{
			name: "watchdog order: a heartbeat with a deadline announces the stop", promise: "P2", file: keeper, tests: tests,
			old: " && w.Said == 0", new: "",
		},
		{
			name: "watchdog order: a late heartbeat announces the next stop", promise: "P2", file: keeper, tests: tests,
			old: " && w.Start >= k.disarmedAt", new: "",
		},
		{
			name: "watchdog order: a late answer confirms the next stop", promise: "P2", file: keeper, tests: tests,
			old: "h.Sent >= k.declaredAt && ", new: "",
		},
		{
			name: "watchdog order: one announcement serves for two stops", promise: "P2", file: keeper, tests: tests,
			old: "k.disarmedAt, k.disarmWritten = now, false", new: "k.disarmedAt = now",
		},
		{
			name: "watchdog order: heartbeats have a deadline before the device runs", promise: "P2", file: keeper, tests: tests,
			old: "r.Armed && k.openAfterVersion == 0 && !k.disarming", new: "r.Armed && !k.disarming",
		},
		{
			name: "watchdog order: a heartbeat's withdrawal is ignored", promise: "P2", file: "fencing/bytime.go",
			old: `why := contradicts(in); why != ""`, new: "why := contradicts(in); false", tests: "fencing", only: "TestByTime",
		},
		{
			name: "watchdog order: a late report declares a stopped device", promise: "P2", file: "internal/ledger/watchdog.go",
			old: "c.Number < h.WatchdogReportNumber || ", new: "", tests: "internal/ledger", only: "TestStoppedWatchdog",
		},
		{
			name: "watchdog order: the ledger takes a stopped device as a proof", promise: "P2", file: "internal/ledger/apply_incident.go",
			old: "p.Kind == haven.ProofWatchdog && ", new: "false && ", tests: "internal/ledger", only: "TestStoppedWatchdog",
		},
		{
			name: "watchdog order: the agent ends before its device stops", promise: "P12", file: "internal/agent/end.go",
			old: "a.disarmBeforeEnd(ctx);", new: "ctx.Err();", tests: "internal/testkit/sim", only: "TestEndingAgentWaitsForStalledStore",
		},
	}
}
