package mutants

// recordMutants falsify the record of a failure, or trust a BMC too early.
func recordMutants() []mutant {
	return []mutant{
		{
			name: "the first sign of an outage passes for the last sign of life", promise: "P9", file: "internal/recovery/outage/date.go",
			old: "earlier(later(lastRan, previousEnd), o.From)", new: "o.From", tests: "internal/recovery/outage", only: "TestOutageStartIsDatedFromTheEvidence",
		},
		{
			name: "an incident is announced without being committed", promise: "P9", file: "internal/agent/core/notices/commit.go",
			old: "if len(cmds) == 0", new: "if len(cmds) >= 0", tests: "internal/testkit/sim", only: "TestRecordOfLostQuorum",
		},
		{
			name: "the alarm of a commit that is applied late is lost", promise: "P9", file: "internal/agent/core/consensus/commit.go",
			old: "if errors.Is(err, election.ErrAmbiguous)", new: "if !errors.Is(err, election.ErrAmbiguous)",
			tests: "internal/testkit/sim", only: "TestAlarmFollowsItsCommit",
		},
		{
			name: "the master's tasks outlive its term", promise: "P3", file: "internal/agent/master/term.go",
			old: "rn.taskTerm.set(nil)", new: "", tests: "internal/agent/master", only: "TestTasksStartAndEndWithTheTerm",
		},
		{
			name: "any new address restores the trust in a BMC", promise: "P2", file: "internal/agent/watch/power/trust.go",
			old: ` && guid != "" && guid == fencing.GUID(known.GUID).Clean()`, new: ` && guid != "-"`, tests: "internal/testkit/sim", only: "TestBMCOfAnotherMachine",
		},
	}
}
