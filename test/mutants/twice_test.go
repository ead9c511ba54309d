package mutants

// twiceMutants are the mistakes that let a VM run twice after several faults at once.
func twiceMutants() []mutant {
	const sim = "internal/testkit/sim"
	return []mutant{
		{
			name: "a host forgets its outgoing migrations when it reboots", promise: "P1", file: "internal/agent/inventory/departures.go",
			old: "w.left = saved", new: "_ = saved", tests: sim, only: "TestTakenOutsideBeforeOutage",
		},
		{
			name: "a store that cannot be read shows that the ledger is gone", promise: "P7", file: "internal/agent/consensus/bootstrap.go",
			old: "s.Health.Readable != haven.Yes", new: "false", tests: sim, only: "TestWipedLogsCreateNoSecondLedger",
		},
		{
			name: "a BMC stays trusted after an off between two answers of its host", promise: "P2", file: "fencing/trust.go",
			old: "case t.falseOff:", new: "case false:", tests: sim, only: "TestFalseOffProvesNothingLater",
		},
	}
}
