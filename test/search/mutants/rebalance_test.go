package mutants

// rebalanceMutants migrate VMs that should stay.
func rebalanceMutants() []mutant {
	return []mutant{
		{
			name: "a rebalance worsens the failover plan", promise: "P4", file: "vmrestart/rebalance_search.go",
			old: "s.simulateAllFailures(&t.parent.plan)", new: "s.simulateAllFailures(nil)", tests: "vmrestart", only: "TestRebalanceNeverWorsensAndSettles",
		},
		{
			name: "a move of a rebalance is not checked again", promise: "P4", file: "vmrestart/rebalance.go",
			old: "b.simulateAllFailures(&before); !ok", new: "b.simulateAllFailures(&before); !ok && false", tests: "vmrestart", only: "TestRebalanceCheckMove",
		},
		{
			name: "a new master trusts the old one's check of a move", promise: "P7", file: "internal/recovery/rebalance.go",
			old: "r.ApprovedIn == in.Term && ", new: "", tests: "internal/recovery", only: "TestRebalanceMovesOnlyWithAValidApproval",
		},
	}
}
