package mutants

// storageMutants let a VM count as safe although its storage is not known to work.
func storageMutants() []mutant {
	const hostcheck, watch = "internal/recovery/hostcheck", "internal/hostinfo/storagewatch"
	return []mutant{
		{
			name: "probes pile up on a hung mount", promise: "P8", file: watch + "/watcher.go",
			old: "last == nil || !last.ended.IsZero()", new: "true", tests: watch, only: "TestHungStorageHasOneProbe",
		},
		{
			name: "an unanswered host check never counts", promise: "P5", file: hostcheck + "/survey.go",
			old: "sv.now.Sub(since) >= unknownFor", new: "false", tests: hostcheck, only: "TestUnknownIsOverdueAfterAMinute",
		},
		{
			name: "a late answer hides a storage fault", promise: "P5", file: hostcheck + "/storage.go",
			old: " || q.At.Before(a.storage.asked)", new: "", tests: hostcheck, only: "TestOnlyStorageFaultsThatAffectTheVMCount",
		},
	}
}
