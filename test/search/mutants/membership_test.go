package mutants

// membershipMutants are the mistakes around changes of the host list.
func membershipMutants() []mutant {
	const sim, membership = "internal/testkit/sim", "internal/agent/operator/membership"
	return []mutant{
		{
			name: "a host is removed while it runs a copy of a protected VM", promise: "P1", file: membership + "/removal.go",
			old: "inv.Has(info.ID) != haven.No || ", new: "", tests: membership,
		},
		{
			name: "a host is removed while it would start a protected VM at boot", promise: "P1", file: membership + "/removal.go",
			old: " || (info.Autostart && vm.Owner != host)", new: "", tests: membership,
		},
		{
			name: "a live host is removed with an armed watchdog", promise: "P4", file: "internal/ledger/remove.go",
			old: "case alive && h.Watchdog.Armed():", new: "case false:", tests: "internal/ledger", only: "TestRemovalOfLiveHost",
		},
		{
			name: "a removed host registers again", promise: "P8", file: "internal/agent/master/reports.go",
			old: "if removed {", new: "if removed && false {", tests: "internal/agent/master",
		},
		{
			name: "hosts that joined found a second cluster", promise: "P3", file: "internal/agent/core/consensus/bootstrap.go",
			old: "return hosts, len(hosts)", new: "return hosts, len(hosts)/2 + 1", tests: sim, only: "^TestJoinedHostsDoNotBootstrap$",
		},
		{
			name: "a host that never started counts against the majority", promise: "P4", file: "internal/agent/watch/detect/reach.go",
			old: `id != "" && !reached.Has(id) {`, new: `id == "?" {`, tests: sim, only: "^TestJoinedHostThatHasNotStarted$",
		},
		{
			name: "the last host that an absent one knows is removed", promise: "P7", file: "internal/agent/core/members/change.go",
			old: "if away.Connected || !away.Registered", new: "if away.Host != \"?\" || !away.Registered", tests: "internal/agent/core/members",
		},
		{
			name: "the host list changes while hosts run an older one", promise: "P3", file: "internal/agent/core/members/change.go",
			old: "case h.Connected && !h.HasCurrentList:", new: "case false:", tests: "internal/agent/core/members",
		},
	}
}
