package mutants

// predictionMutants promise a failover that the survivors could not carry out.
func predictionMutants() []mutant {
	const rule, tests = "internal/recovery/predict_", "internal/recovery/failover"
	return []mutant{
		{
			name: "the prediction counts a voter whose disk hangs", promise: "P9", file: rule + "survivors.go",
			old: "case h.Behind:", new: "case false:", tests: tests,
		},
		{
			name: "the prediction counts on a BMC without power", promise: "P9", file: rule + "proofs.go",
			old: "return d.BMC && f.cause == MainsLost", new: "return false", tests: tests,
		},
		{
			name: "the prediction ignores that maintenance keeps VMs", promise: "P9", file: rule + "starts.go",
			old: "f.s.WouldHoldForMaintenance(f.h, p.First.Proof)", new: "false && f.s.WouldHoldForMaintenance(f.h, p.First.Proof)", tests: tests,
		},
	}
}
