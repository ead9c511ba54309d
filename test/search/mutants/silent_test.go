package mutants

// silentMutants are the mistakes of a start beside a host that is alive and silent.
func silentMutants() []mutant {
	return []mutant{
		{
			name: "a VM passes a silent host on its way to any host", promise: "P1", file: "internal/ledger/dark.go",
			old: ` && target == vm.LastHost`, new: "", tests: "internal/ledger", only: "TestDarkTwin",
		},
		{
			name: "a VM passes a silent host that has no start guard", promise: "P1", file: "internal/ledger/dark.go",
			old: ` && h.EnforcesStartGuard()`, new: "", tests: "internal/ledger", only: "TestDarkTwin",
		},
		{
			name: "the ledger takes a silent host for a dark one", promise: "P1", file: "internal/ledger/dark.go",
			old: `if d.Alive && `, new: "if false && ", tests: "internal/ledger", only: "TestDarkTwin",
		},
		{
			name: "a VM passes a silent host whose heartbeat lists it", promise: "P1", file: "internal/recovery/inventory_presence.go",
			old: `skippableAgentless: lists.agentless.whyMayHave(s, vm, h) == ""`, new: "skippableAgentless: true", tests: "internal/recovery", only: "TestRestartInPlaceSkipsOnlyAGuardedSilentHost",
		},
		{
			name: "a VM passes a silent host during the start-up grace", promise: "P1", file: "internal/recovery/inventory_agentless.go",
			old: `inGrace || `, new: "inGrace && false || ", tests: "internal/testkit/sim", only: "TestStartByHandBesideSilentHost",
		},
		{
			name: "a VM beside a silent host is planned for another host", promise: "P1", file: "internal/recovery/restart.go",
			old: `keepOnLastHost(&vms[i], q.vm, q.answers)`, new: "", tests: "internal/recovery", only: "TestRestartInPlaceSkipsOnlyAGuardedSilentHost",
		},
		{
			name: "a broken configuration turns the hook off", promise: "P1", file: "internal/daemon/hook/files.go",
			old: "{\n\t\treturn config.LastDataDir(configFile)", new: "{\nreturn configFile", tests: "cmd/havend", only: "TestHookRefusesWithBrokenConfig",
		},
	}
}
