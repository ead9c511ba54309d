package mutants

// revisionMutants are the mistakes that start a VM from an outdated definition.
func revisionMutants() []mutant {
	const sim, unheard = "internal/testkit/sim", "^TestUnheardDiskChanges$"
	return []mutant{
		{
			name: "the helper's heartbeat lacks the disk checksums", promise: "P10", file: "internal/daemon/helper/heartbeats.go",
			old: "s.complete, s.disks", new: "s.complete, haven.DiskSums{}", tests: sim, only: unheard,
		},
		{
			name: "a start does not look for newer images", promise: "P10", file: "internal/agent/host/vms/revision/superseded.go",
			old: "if len(found) == 0 {", new: "if len(found) >= 0 {", tests: sim, only: unheard,
		},
		{
			name: "the last host's own definition is ignored", promise: "P10", file: "internal/agent/host/vms/revision/revise.go",
			old: "if !q.AdoptLocalChanges && !q.Replace {", new: "if !q.Replace {", tests: sim, only: "^TestLastHostsDefinitionWins$",
		},
		{
			name: "an old heartbeat counts as a change of disks", promise: "P10", file: "internal/ledger/revision.go",
			old: "seen.Uptime > last.Uptime && ", new: "", tests: "internal/ledger", only: "TestOutdatedDefinitions",
		},
		{
			name: "the ledger takes an order for an outdated definition", promise: "P10", file: "internal/ledger/apply_vm.go",
			old: "case vm.Revision.BlocksStart():", new: "case false:", tests: "internal/ledger", only: "TestOutdatedDefinitions",
		},
	}
}
