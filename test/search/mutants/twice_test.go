package mutants

// twiceMutants are the mistakes that let a VM run twice after several faults at once.
func twiceMutants() []mutant {
	const sim = "internal/testkit/sim"
	return []mutant{
		{
			name: "a start by hand does not wait for a silent host", promise: "P1", file: "internal/recovery/claims_silent.go",
			old: "if id != claimant {", new: "if false {", tests: sim, only: "TestStartByHandAfterAnUnseenMigration",
		},
		{
			name: "a refused start hides a migration", promise: "P1", file: "internal/agent/core/inventory/departures.go",
			old: "w.migratedAway.Has(vm.ID)", new: "false", tests: sim, only: "TestStartByHandKeepsTheMigrationKnown",
		},
		{
			name: "a start by hand passes while Haven's own is under way", promise: "P1", file: "internal/ledger/claim.go",
			old: "case vm.Phase != PhaseFreed &&", new: "case vm.Phase == PhaseOwned &&", tests: sim, only: "TestStartByHandJustBeforeHavens",
		},
		{
			name: "a dark host is left out without a store or a start guard", promise: "P1", file: "internal/recovery/inventory_dark.go",
			old: "case hidesStarts(cfg, k.Ledger):", new: "case false:", tests: sim, only: "TestStartByHandWithoutAStore",
		},
		{
			name: "the helper saves no outgoing migration", promise: "P1", file: "internal/daemon/helper/departures.go",
			old: "next != saved {", new: "false {", tests: sim, only: "TestTakenOutsideWithoutAnAgent",
		},
		{
			name: "a host forgets its outgoing migrations when it reboots", promise: "P1", file: "internal/agent/core/inventory/departures.go",
			old: "w.migratedAway = saved", new: "_ = saved", tests: sim, only: "TestTakenOutsideBeforeOutage",
		},
		{
			name: "a proposer that remembers a ledger settles for a majority", promise: "P7", file: "internal/agent/core/consensus/bootstrap.go",
			old: "cfg.Managed() || nd.ledgerExisted()", new: "cfg.Managed()", tests: sim, only: "TestOneHostsMemoryPreventsASecondLedger",
		},
		{
			name: "a BMC stays trusted after an off between two answers of its host", promise: "P2", file: "fencing/trust.go",
			old: "case t.falseOff:", new: "case false:", tests: sim, only: "TestFalseOffProvesNothingLater",
		},
	}
}
