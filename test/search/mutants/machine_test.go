package mutants

// machineMutants are the mistakes about which machine a proof or a command belongs to.
func machineMutants() []mutant {
	const sim = "internal/testkit/sim"
	return []mutant{
		{
			name: "the ledger takes a boot of another machine for a reboot", promise: "P2", file: "internal/ledger/apply.go",
			old: "case s.fromAnotherMachine(h, c):", new: "case false:", tests: "internal/ledger", only: "TestBootOfAnotherMachine",
		},
		{
			name: "a new boot counts while the old boot is active", promise: "P2", file: "internal/agent/master/newboot_rule.go",
			old: "wait: old.active ||", new: "wait: false ||", tests: sim, only: "TestImpostor",
		},
		{
			name: "the helper of another machine proves a reboot", promise: "P2", file: "internal/agent/master/input.go",
			old: "v.NameContested = rn.Boots.isUnaccepted(h, boot)", new: "v.NameContested = false", tests: sim, only: "TestImpostor",
		},
		{
			name: "a reboot hides a migration out of the cluster", promise: "P1", file: "internal/agent/master/newboot_rule.go",
			old: "old.departures && waiting < quiet", new: "false", tests: "internal/agent/master", only: "TestRebootWaitsForDepartures",
		},
		{
			name: "a reboot hides the last heartbeat of the old boot", promise: "P1", file: "internal/agent/watch/detect/vmlists.go",
			old: "{h.Agent.OfBoot(boot), h.Helper.OfBoot(boot)}", new: "{h.Agent, h.Helper}", tests: sim, only: "TestTakenOutsideBeforeReboot",
		},
		{
			name: "a host that is cut off cuts off another", promise: "P1", file: "internal/agent/watch/power/sender.go",
			old: "if !r.Dev.Storage ||", new: "if true ||", tests: sim, only: "TestCutOffHostSendsNoCut",
		},
		{
			name: "a power command goes to any BMC at the address", promise: "P4", file: "internal/agent/watch/power/identity.go",
			old: "return p.trustOf(key).Expected()", new: "return \"\"", tests: sim, only: "TestBMCSwappedBeforeCommand",
		},
		{
			name: "a majority with wiped logs creates an empty ledger", promise: "P7", file: "internal/agent/core/consensus/bootstrap.go",
			old: "nd.d.Executor.Highest().Generation > 0 || nd.NewestGeneration() > 0", new: "false", tests: sim, only: "TestWipedLogsCreateNoSecondLedger",
		},
		{
			name: "a host that remembers a ledger votes for an empty one", promise: "P7", file: "internal/agent/core/consensus/bootstrap.go",
			old: "host != \"\" {", new: "false {", tests: sim, only: "TestOneHostsMemoryPreventsASecondLedger",
		},
	}
}
