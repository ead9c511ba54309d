package mutants

// guardMutants are the mistakes that would let a start by hand through.
func guardMutants() []mutant {
	return []mutant{
		{
			name: "a claim ignores the VM's holder", promise: "P1", file: "internal/ledger/claim.go",
			old: "claim.Host); other != \"\"", new: "claim.Host); false", tests: "internal/ledger", only: "TestClaims",
		},
		{
			name: "an order ignores a claim", promise: "P1", file: "internal/ledger/apply_vm.go",
			old: "case s.ClaimOn(vm.ID).Host != \"\":", new: "case false:", tests: "internal/ledger", only: "TestClaims",
		},
		{
			name: "a late command ends a newer claim", promise: "P1", file: "internal/ledger/claim.go",
			old: "s.Claims[c.VM].Index == c.Index", new: "true", tests: "internal/ledger", only: "TestClaims",
		},
		{
			name: "a claim ends when its host is silent", promise: "P1", file: "internal/recovery/claims.go",
			old: "return has == haven.No", new: "return has != haven.Yes", tests: "internal/recovery", only: "TestClaimHoldsFailover",
		},
		{
			name: "an older inventory ends a claim", promise: "P1", file: "internal/recovery/claims.go",
			old: "since := ct.seen[c.VM].since", new: "since := time.Time{}", tests: "internal/recovery", only: "TestOlderInventoryEndsNoClaim",
		},
		{
			name: "a claim does not reserve its disks", promise: "P1", file: "internal/recovery/writers_start.go",
			old: "others = append(others, g.claimed.Conflicts(w)...)", new: "", tests: "internal/recovery", only: "TestClaimIsRefusedWhileTheVMOrItsDiskMayBeInUse",
		},
		{
			name: "a VM that its host has lost counts as deleted", promise: "P1", file: "internal/recovery/claims_lookups.go",
			old: ".absentEverywhere():", new: ".absentEverywhere() && false:", tests: "internal/recovery", only: "TestDiskOfAVMThatHasJustEndedIsFree",
		},
		{
			name: "a claim does not reserve its memory", promise: "P1", file: "internal/recovery/admission.go",
			old: "maps.Copy(trial.Claims, s.Claims)", new: "", tests: "internal/recovery", only: "TestAdmission",
		},
		{
			name: "a start passes in spite of a known conflict while a host is unheard", promise: "P1", file: "internal/agent/master/claims.go",
			old:   "if conflict == nil || q.Override {",
			new:   "if conflict == nil || q.Override || slices.ContainsFunc(s.HostIDs(), func(id haven.HostID) bool { return !in.Hosts[id].Connected }) {",
			tests: "internal/agent", only: "TestMasterAdmitsOrRefusesVMStarts",
		},
		{
			name: "a start passes without a claim when no master answers", promise: "P1", file: "internal/agent/host/startguard/check.go",
			old: "\tif required {", new: "\tif false {", tests: "internal/agent/host/startguard", only: "TestStartCheckFollowsModeAndMasterAnswers",
		},
		{
			name: "a start passes without a claim after an offline migration", promise: "P1", file: "internal/daemon/hook/system.go",
			old: ".Abs(), !offline", new: ".Abs(), !offline || true", tests: "internal/daemon/hook", only: "TestExemptions",
		},
		{
			name: "a removed host starts the cluster's VMs", promise: "P1", file: "internal/daemon/hook/hook.go",
			old: "!h.HasLeftover(s.VM)", new: "true", tests: "cmd/havend", only: "TestRemovedHostRefusesTheClustersVMs",
		},
		{
			name: "a lost data directory turns the hook off", promise: "P1", file: "internal/daemon/hook/fallback.go",
			old: "return copied, copyErr", new: "return saved, err", tests: "internal/daemon/hook", only: "TestDamagedDataDirectory",
		},
		{
			name: "an operator's trust makes a false off a proof", promise: "P2", file: "internal/agent/operator/hosts.go",
			old: "if unverified == nil {", new: "if true {", tests: "internal/testkit/sim", only: "TestTrustWaitsForTheHostAndAnOn",
		},
		{
			name: "a start passes without a claim when no agent answers", promise: "P1", file: "internal/daemon/hook/hook.go",
			old: "case saved.Mode == config.GuardEnforce:", new: "case false:", tests: "internal/daemon/hook", only: "TestWithoutAnAnswer",
		},
	}
}
