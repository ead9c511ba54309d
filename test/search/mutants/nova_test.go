package mutants

// novaMutants are the mistakes in deciding that an evacuation may be repeated.
func novaMutants() []mutant {
	const dir, tests, ended = "vmrestart/nova/", "test/real/platforms", "^TestNovaRepeatsOnlyWhatHasEnded$"
	return []mutant{
		{
			name: "an evacuation is repeated although the conductor may have sent it on", promise: "P1", file: dir + "actions.go",
			old: `strings.Contains(conductor.Traceback, "nova/compute/rpcapi.py")`, new: "false", tests: tests, only: ended,
		},
		{
			name: "an evacuation is repeated while an older one is on its way", promise: "P1", file: dir + "actions.go",
			old: "min(n, len(actions))", new: "min(1, len(actions))", tests: tests, only: ended,
		},
		{
			name: "an evacuation is repeated although a target has claimed the server", promise: "P1", file: dir + "progress.go",
			old: "case slices.ContainsFunc(s.records, evacuation.rebuildBegun):", new: "case false:", tests: tests, only: ended,
		},
		{
			name: "an old failure is taken for that of a new evacuation", promise: "P1", file: dir + "progress.go",
			old: " || !slices.Equal(now.records, s.records)", new: "", tests: tests, only: ended,
		},
		{
			name: "a Nova cell that is down is taken to have no evacuations", promise: "P5", file: dir + "migrations.go",
			old: "err = c.checkNeverEvacuated(ctx, server)", new: "err = nil", tests: tests, only: "^TestNovaOmitsTheServersOwnCell$",
		},
	}
}
