package mutants

// knowledgeMutants are the mistakes that take missing or old evidence for an answer, or hide that it is missing.
func knowledgeMutants() []mutant {
	const recovery, knowledge = "internal/recovery", "internal/recovery/knowledge"
	return []mutant{
		{
			name: "an old heartbeat rules a VM out", promise: "P1", file: knowledge + "/vms.go",
			old: " && b.Listed.Earliest.After(t)", new: "", tests: knowledge,
		},
		{
			name: "an incomplete heartbeat rules a VM out", promise: "P5", file: knowledge + "/heartbeats.go",
			old: "case !b.Complete || b.Listed", new: "case b.Listed", tests: knowledge,
		},
		{
			name: "a final heartbeat hides the VMs of a later boot", promise: "P1", file: knowledge + "/vms.go",
			old: " && !h.ListedInUnregisteredBoot(vm)", new: "", tests: knowledge,
		},
		{
			name: "a host that nobody probed is inactive", promise: "P5", file: knowledge + "/life.go",
			old: " || !h.probedInVain(t, agentOnly)", new: "", tests: knowledge,
		},
		{
			name: "a resume does not wait for a host without a list", promise: "P1", file: recovery + "/inventory_copies.go",
			old: `case has.Is == haven.Unknown && found.host == "":`, new: "case false:", tests: recovery, only: "TestPausedGuest",
		},
		{
			name: "a migration's source is resumed beside a silent host", promise: "P1", file: recovery + "/migration_classify.go",
			old: `case f.thirdHost.host == "":`, new: "case true:", tests: recovery,
		},
		{
			name: "a readmission does not wait for a host without a list", promise: "P1", file: recovery + "/cut_readmit.go",
			old: `case other.host != "":`, new: "case false:", tests: recovery,
		},
		{
			name: "a cloud manager evacuates a guest that a silent host may have", promise: "P1", file: recovery + "/takeover/guest.go",
			old: `case silent != "":`, new: "case false:", tests: recovery + "/takeover",
		},
		{
			name: "a start by hand trusts a last host that did not see the VM stop", promise: "P1", file: recovery + "/claims_silent.go",
			old: " || m.endUnseen(vm)", new: "", tests: recovery, only: "TestClaimAfterAnUnseenEnd",
		},
		{
			name: "a host that answers too slowly is awaited without a hold", promise: "P9", file: recovery + "/inventory_waits.go",
			old: ">= unknownPatience:", new: ">= 100*unknownPatience:", tests: recovery, only: "TestAnswersThatStayPending",
		},
		{
			name: "a VM that waits for a lock loses its place", promise: "P9", file: recovery + "/restart_locked.go",
			old: "return last.DisksLocked && ", new: "return false && ", tests: recovery, only: "TestScenarios/disk_locked",
		},
		{
			name: "a VM waits for a silent host without a hold", promise: "P9", file: recovery + "/restart.go",
			old: "case len(overdue) > 0:", new: "case false:", tests: simulator, only: "^TestWaitForASilentHostIsExplained$",
		},
	}
}
