package mutants

// oldStateMutants are the mistakes that would let a user start a VM from old state.
func oldStateMutants() []mutant {
	const sim, refused = "internal/testkit/sim", "^TestStartsFromOldStateAreRefused$"
	const revision, newest = "internal/agent/host/vms/revision", "TestHandStartNeedsTheNewestDisks"
	const recovery, template = "internal/recovery", "TestTemplateOfACloneIsRefused"
	return []mutant{
		{
			name: "a start by hand takes any host's definition for an edit", promise: "P10", file: revision + "/handstart.go",
			old: "last.OwnDefinitionCounts && !current", new: "!current", tests: revision, only: newest,
		},
		{
			name: "a start by hand takes abandoned disks for an edit", promise: "P10", file: revision + "/handstart.go",
			old: " && own != last.Abandoned", new: "", tests: revision, only: newest,
		},
		{
			name: "a start by hand does not look for newer images", promise: "P10", file: revision + "/handstart.go",
			old: "current && last.Confirmed", new: "current", tests: revision, only: newest,
		},
		{
			name: "a start by hand takes old memory for a copy of the latest", promise: "P10", file: "internal/agent/master/lastrun.go",
			old: " && !s.IsLeftoverDefinition(vm, c.Host)", new: "", tests: "internal/agent/master", only: "TestLastRunHasTheNewestKnownState",
		},
		{
			name: "a start by hand resumes old memory", promise: "P10", file: "internal/agent/host/startguard/outdated.go",
			old: "last.MemoryOutdated &&", new: "false &&", tests: sim, only: refused,
		},
		{
			name: "a start by hand with other disks removes the right definition", promise: "P10", file: "internal/ledger/apply_vm.go",
			old: "if c.OtherDisks {", new: "if false {", tests: sim, only: "^TestUnguardedStartKeepsTheRightDefinition$",
		},
		{
			name: "a start by hand with old disks passes for Haven's own", promise: "P10", file: "internal/agent/host/startguard/outdated.go",
			old: "== libvirt.DiskSum(want)", new: "!= 0*libvirt.DiskSum(want)", tests: "internal/agent/host/startguard", only: "TestStartCheckFollowsModeAndMasterAnswers",
		},
		{
			name: "a template starts under its clone", promise: "P10", file: recovery + "/claims_check.go",
			old: "m.writers.checkNoClones(s, writer)", new: "nil", tests: recovery, only: template,
		},
		{
			name: "a template starts under a clone whose host is silent", promise: "P10", file: recovery + "/writers_backing.go",
			old: "wt.unreported(s, other) {", new: "false {", tests: recovery, only: template,
		},
		{
			name: "a template starts under a clone that is shut off", promise: "P10", file: recovery + "/writers_backing.go",
			old: "diskid.WritersOf(id, BackingFiles(other))", new: "diskid.WritersOf(id, nil)", tests: recovery, only: template,
		},
		{
			name: "a restore ignores the age of its file", promise: "P10", file: recovery + "/claims_memory.go",
			old: "memory.SavedAt.Before(began)", new: "false", tests: recovery, only: "TestOnlyTheLatestSavedMemoryIsResumed",
		},
		{
			name: "persistent memory is no writable disk", promise: "P1", file: "vmrestart/libvirt/vmneeds/writable.go",
			old: "m.Source != nil && !readOnly", new: "false && !readOnly", tests: "vmrestart/libvirt/vmneeds", only: "TestWritableDisksConflictOnlyOnTheSameData",
		},
		{
			name: "a clone whose backing files are not reported passes for an unrelated VM", promise: "P10", file: "internal/recovery/writers_foreign.go",
			old: "if !known[o.VM] {", new: "if false && !known[o.VM] {", tests: "internal/recovery", only: "TestOnlyDisksOfUnrelatedVMsAreForeign",
		},
	}
}
