package mutants

// historyMutants are the mistakes that would lose snapshot or checkpoint metadata.
func historyMutants() []mutant {
	const pkg = "internal/agent/host/vms/historysync"
	return []mutant{
		{
			name: "a former host replaces snapshot metadata", promise: "P7", file: "internal/ledger/history.go",
			old: "vm.LastHost != c.Host || ", new: "", tests: "internal/ledger", only: "TestSaveHistory",
		},
		{
			name: "delayed snapshot metadata replaces newer", promise: "P7", file: "internal/ledger/history.go",
			old: "c.Copy.Revision != vm.SnapshotMetadata.Revision+1", new: "false", tests: "internal/ledger", only: "TestSaveHistory",
		},
		{
			name: "snapshots detached for a migration count as deleted", promise: "P7", file: pkg + "/sync.go",
			old: `next.Holder, next.Boot = "", ""`, new: "", tests: pkg, only: "TestFailedMigrationKeepsSnapshots",
		},
	}
}
