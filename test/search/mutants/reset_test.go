package mutants

// resetMutants are the mistakes with which 'haven reset' or 'haven store delete' would endanger VMs.
func resetMutants() []mutant {
	const setup, system = "internal/cli/setup", "internal/agent/system"
	return []mutant{
		{
			name: "a member without a master is reset", promise: "P4", file: setup + "/reset.go",
			old: "case r.Force:", new: "case true:", tests: setup, only: "TestResetOfAMemberWithoutAMaster",
		},
		{
			name: "a forced reset overlooks another agent's heartbeats", promise: "P1", file: setup + "/reset.go",
			old: `if host != "" {`, new: `if host == "-" {`, tests: setup, only: "TestResetOfAMemberWithoutAMaster",
		},
		{
			name: "a reset leaves an armed watchdog without its agent", promise: "P4", file: setup + "/services.go",
			old: "unit == agentUnit && h.watchdogArmed()", new: "false", tests: setup, only: "TestResetKeepsAnArmedWatchdogFed",
		},
		{
			name: "a store is deleted while a cluster writes to it", promise: "P2", file: setup + "/store_change.go",
			old: `err == nil && writer != ""`, new: "false", tests: setup, only: "TestStoreInUseIsLeftAlone",
		},
		{
			name: "a reset restores the autostart of an earlier boot's VM", promise: "P1", file: system + "/release.go",
			old: "handover.AutostartCurrentBoot && was.OwnedInBoot(boot)", new: "handover.AutostartCurrentBoot && was.Here", tests: system, only: "TestReleaseRestoresAutostartWithinItsScope",
		},
	}
}
