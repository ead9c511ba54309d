package mutants

// settingsMutants are the mistakes around the settings in the ledger.
func settingsMutants() []mutant {
	const settings = "internal/agent/core/settings"
	return []mutant{
		{
			name: "a change of the settings overwrites a concurrent one", promise: "P3", file: "internal/ledger/settings_change.go",
			old: "case c.Base != now:", new: "case false:", tests: "internal/ledger", only: "^TestSettings",
		},
		{
			name: "a host follows a recovered ledger back to older settings", promise: "P3", file: settings + "/follow.go",
			old: "fromMaster && id.Stamp == own.Stamp", new: "fromMaster", tests: settings, only: "^TestHostNeverGoesBack",
		},
	}
}
