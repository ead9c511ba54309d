package mutants

// writerMutants are the mistakes that would let two VMs write to one disk.
func writerMutants() []mutant {
	const recovery = "internal/recovery"
	return []mutant{
		{
			name: "a second writer of a disk raises no hold", promise: "P1", file: recovery + "/machine.go",
			old: " || m.writers.sharesDisk(s, vm)", new: "", tests: recovery, only: "TestTwoWritersRaiseRunsTwice",
		},
		{
			name: "a start misses a second writer that is not reported yet", promise: "P1", file: recovery + "/writers_start.go",
			old: "list = inv.Writers", new: "list = nil", tests: recovery, only: "TestNoStartWhileDiskInUse",
		},
		{
			name: "a second writer is ordered in the same step", promise: "P1", file: recovery + "/restart.go",
			old: " && rs.disks.claim(s, q.vm)", new: "", tests: recovery, only: "TestOneOfTwoWaitingWritersStarts",
		},
	}
}
