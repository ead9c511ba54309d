package mutants

// cutMutants are the mistakes around storage cuts.
func cutMutants() []mutant {
	const sim, scripts = "internal/testkit/sim", "^TestStorageCut$"
	return []mutant{
		{
			name: "a cut frees a VM with a disk that nothing covers", promise: "P2", file: "internal/recovery/cut_coverage.go",
			old: "if len(devices) == before {", new: "if len(devices) < before {", tests: "internal/recovery", only: "TestCutFencesAVMOnlyIfAllItsDisksAreCovered",
		},
		{
			name: "an accepted cut counts without a reading", promise: "P2", file: "internal/agent/master/fence/storage.go",
			old: "d.Err == nil {\n\t\td.Err = r.verifyOff(ctx)", new: "false {\n\t\td.Err = r.verifyOff(ctx)", tests: sim, only: scripts,
		},
		{
			name: "a storage device that never said on is trusted", promise: "P2", file: "internal/agent/master/fence/storage.go",
			old: "\t\td.Err = cmp.Or(fc.d.Power.CheckAddress(r.host, r.dev), errNeverOn)\n", new: "\t\t_ = cmp.Or(errNeverOn)\n", tests: sim, only: scripts,
		},
		{
			name: "an old answer that lists a stale copy is taken for the VM", promise: "P7", file: "internal/recovery/cut_stale.go",
			old: "if n < ct.stale[id] {", new: "if false {", tests: "internal/recovery", only: "TestAnswersFromBeforeTheStopAreDropped",
		},
		{
			name: "a restored ledger lets a host back in that may have stale copies", promise: "P1", file: "internal/recovery/cut_readmit.go",
			old: "if !h.MayHaveForgottenCopies() {", new: "if true {", tests: sim, only: scripts,
		},
		{
			name: "a stale copy that a restored ledger has forgotten is taken for the VM", promise: "P1", file: "internal/recovery/location.go",
			old: "to != vm.Owner && h.MayHaveForgottenCopies() {", new: "false {", tests: sim, only: "^TestStorageCutForgottenCopyIsNotAdopted$",
		},
		{
			name: "a cut ignores the safety limits", promise: "P6", file: "internal/recovery/cut.go",
			old: "ct.fencing.cutHold(s, h, in, view).Reason == \"\"", new: "true", tests: sim, only: scripts,
		},
		{
			name: "a host is cut again while an on command may still land", promise: "P1", file: "internal/recovery/cut.go",
			old: "busy || ct.waitUntil(p.onPendingUntil) {", new: "busy && false {", tests: sim, only: scripts,
		},
		{
			name: "a cut ends while an off command may still land", promise: "P7", file: "internal/recovery/cut_readmit.go",
			old: "later(p.offPendingUntil, p.onPendingUntil)", new: "p.onPendingUntil", tests: sim, only: scripts,
		},
		{
			name: "a host that cannot list its VMs says that its stale copies are gone", promise: "P1", file: "internal/agent/host/readmit/part.go",
			old: "case has == haven.Unknown:", new: "case false:", tests: sim, only: scripts,
		},
		{
			name: "the ledger readmits a host that has stale copies", promise: "P1", file: "internal/ledger/cut.go",
			old: "n := len(h.StaleCopies); n > 0", new: "n := len(h.StaleCopies); n < 0", tests: "internal/ledger", only: "TestCutGuards",
		},
		{
			name: "a cut that is being lifted frees VMs", promise: "P1", file: "internal/ledger/cut.go",
			old: "c.Boot == boot && !c.Readmitting", new: "c.Boot == boot", tests: "internal/ledger", only: "TestCutGuards",
		},
		{
			name: "a VM of a later boot counts as a stale copy", promise: "P1", file: "internal/recovery/cut_stale.go",
			old: " && !ic.known(h).ListedInUnregisteredBoot(id)", new: "", tests: "internal/recovery", only: "TestStaleCopyBelongsToOneBoot",
		},
		{
			name: "a readmitted host keeps its cached denial", promise: "P9", file: "internal/agent/master/fence/storage.go",
			old: "if r.dev.Refreshes &&", new: "if false &&", tests: sim, only: scripts,
		},
		{
			name: "TrueNAS is trusted to keep a denial", promise: "P2", file: "internal/cli/nfsd/exportsdir.go",
			old: "os.Stat(s.TrueNASMarker); err == nil", new: "os.Stat(s.TrueNASMarker); err == nil && false", tests: "internal/cli/nfsd", only: "TestServerCannotKeepADenial",
		},
		{
			name: "an unknown blocklist format reads as empty", promise: "P9", file: "fencing/ceph/state.go",
			old: "if entries == nil || ", new: "if ", tests: "fencing/ceph", only: "TestBlocklistFormats",
		},
		{
			name: "a VM starts although its cut has lapsed", promise: "P1", file: "internal/recovery/cut_stale.go",
			old: "if d.EverVerified && !d.Verified &&", new: "if false &&", tests: sim, only: "TestStorageCutLapses",
		},
		{
			name: "a storage device is switched off before it could say on", promise: "P9", file: "internal/agent/master/fence/storage.go",
			old: "case err != nil && !errors.Is(err, fencing.ErrNoState):", new: "case false:", tests: sim, only: "TestStorageTrust",
		},
		{
			name: "a storage device stays trusted after off for a live host", promise: "P2", file: "internal/agent/watch/power/storage_trust.go",
			old: "if slices.Contains(pw.d.Consensus.LiveHosts(), host) {", new: "if false {", tests: sim, only: "TestStorageTrust",
		},
		{
			name: "a storage device stays trusted with other settings", promise: "P2", file: "internal/agent/watch/power/storage_trust.go",
			old: "== d.fingerprint", new: "!= \"\"", tests: "internal/agent/watch/power", only: "TestStorageTrust",
		},
	}
}
