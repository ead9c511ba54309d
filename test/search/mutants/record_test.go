package mutants

// recordMutants falsify the record of a failure, or trust a BMC too early.
func recordMutants() []mutant {
	return []mutant{
		{
			name: "a lower bound passes for the true downtime", promise: "P9", file: "internal/recovery/outage/date.go",
			old: "return down, false", new: "return down, true", tests: "internal/recovery/outage", only: "TestDate",
		},
		{
			name: "an incident is announced without being committed", promise: "P9", file: "internal/agent/core/notices/commit.go",
			old: "if len(cmds) == 0", new: "if len(cmds) >= 0", tests: "internal/testkit/sim", only: "TestRecordOfLostQuorum",
		},
		{
			name: "any new address restores the trust in a BMC", promise: "P2", file: "internal/agent/watch/power/trust.go",
			old: ` && guid != "" && guid == fencing.GUID(known.GUID).Clean()`, new: ` && guid != "-"`, tests: "internal/testkit/sim", only: "TestBMCOfAnotherMachine",
		},
	}
}
