package mutants

// rollMutants are the mistakes of a roll and of a cluster shutdown.
func rollMutants() []mutant {
	const rollout = "internal/recovery/rollout"
	return []mutant{
		{
			name: "a host that boots after power has returned is powered off", promise: "P4", file: "internal/recovery/rollout/shutdown_boots.go",
			old: `stillUp := false`, new: "stillUp := true", tests: "internal/recovery/rollout", only: "TestNewBootJoins",
		},
		{
			name: "a paused second copy is resumed to shut down", promise: "P1", file: "internal/recovery/shutdown.go",
			old: `sh.inventories.findOtherCopy(s, vm, vm.Owner).host == "" && `, new: "", tests: "internal/recovery", only: "TestPausedGuest",
		},
		{
			name: "a roll reboots a host that the quorum needs", promise: "P3", file: rollout + "/roll.go",
			old: `case r.f.whyNeededForQuorum(r.Host) != "":`, new: "case false:", tests: rollout,
		},
		{
			name: "a roll updates a host with a VM on it", promise: "P4", file: rollout + "/roll.go",
			old: "if info.State.Present() {", new: "if false {", tests: rollout,
		},
		{
			name: "a roll starts a program that is still running", promise: "P7", file: rollout + "/control.go",
			old: "r.JobFailed && ", new: "", tests: rollout,
		},
		{
			name: "a host is powered off after power has returned", promise: "P4", file: rollout + "/shutdown.go",
			old: "late && rebooted:", new: "late && rebooted && false:", tests: rollout,
		},
		{
			name: "a VM that outlived a cluster shutdown is stopped when power returns", promise: "P4", file: "internal/recovery/shutdown.go",
			old: "sh.stopsGuests(s.Shutdown) && ", new: "", tests: "internal/testkit/sim", only: "^TestClusterShutdown$/misses",
		},
		{
			name: "a restored ledger continues a cluster shutdown", promise: "P4", file: "internal/ledger/apply.go",
			old: "s.endShutdown(c.At)", new: "", tests: rollout,
		},
	}
}
