package mutants

// pathMutants take the loss of one network path for more than it is.
func pathMutants() []mutant {
	const sim, multipath = "internal/testkit/sim", "internal/netx/multipath"
	return []mutant{
		{
			name: "silence on one path hides an answer on another", promise: "P4", file: multipath + "/dial.go",
			old: "d.failureRank(a) > d.failureRank(best)", new: "true", tests: multipath, only: "TestSilenceNeedsAllPaths",
		},
		{
			name: "a path that could not be tried counts as silent", promise: "P5", file: multipath + "/dial.go",
			old: "return localFailure", new: "return noRoute", tests: multipath, only: "TestSilenceNeedsAllPaths",
		},
		{
			name: "the helper is probed on one path only", promise: "P4", file: "internal/agent/system/helper.go",
			old: "h.Addresses(), ", new: "h.Addresses()[:1], ", tests: sim, only: "TestHelperAnswersOnSparePath",
		},
	}
}
