package mutants

// watchdogChipMutants break the rules for chips that fire late or never, and for the helper as a second feeder.
func watchdogChipMutants() []mutant {
	return []mutant{
		{
			name: "watchdog chip: the host never resets itself", promise: "P1", file: "internal/daemon/feeding/reset.go",
			old: "err := reset();", new: "err := ctx.Err();", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: the reset comes after the deadline", promise: "P2", file: "fencing/watchdog/keeper.go",
			old: "r.countdown() + r.Timeout/2", new: "4*r.countdown()", tests: "fencing/watchdog", only: "TestUpgradedHost",
		},
		{
			name: "watchdog chip: a late event revives the boot", promise: "P1", file: "internal/daemon/feeding/state.go",
			old: "if s.Expired(now) {", new: "if false {", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: an overdue boot feeds again", promise: "P1", file: "internal/daemon/feeding/state.go",
			old: "return !s.Expired(now) && (", new: "return (", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: Intel's chip counts once", promise: "P2", file: "fencing/watchdog/record.go",
			old: "return 2 * r.Timeout", new: "return r.Timeout", tests: "fencing/watchdog", only: "TestUpgradedHost",
		},
		{
			name: "watchdog chip: a WDAT table cannot be Intel's chip", promise: "P2", file: "fencing/watchdog/drivers.go",
			old: " || d.Identity == \"wdat_wdt\"", new: "", tests: "fencing/watchdog", only: "TestDrivers",
		},
		{
			name: "watchdog chip: an upgraded host keeps its short deadline", promise: "P2", file: "fencing/watchdog/keeper.go",
			old: "&& !r.Checked", new: "&& false", tests: "fencing/watchdog", only: "TestUpgradedHost",
		},
		{
			name: "watchdog chip: the declaration does not wait for the timer", promise: "P2", file: "fencing/watchdog/keeper.go",
			old: " || k.checksTimer() ||", new: " ||", tests: "fencing/watchdog", only: "TestChecksBefore",
		},
		{
			name: "watchdog chip: a stuck timer passes", promise: "P2", file: "fencing/watchdog/timercheck.go",
			old: " && d.Left != t.timeLeft", new: "", tests: "fencing/watchdog", only: "TestChecksBefore",
		},
		{
			name: "watchdog chip: systemd's settings are ignored", promise: "P2", file: "fencing/watchdog/keeper.go",
			old: "k.host != (HostCheck{})", new: "false", tests: "fencing/watchdog", only: "TestChecksBefore",
		},
		{
			name: "watchdog chip: two feeds are under way at once", promise: "P2", file: "internal/daemon/feeding/feeder.go",
			old: "if !f.lock(timeout) {", new: "if false {", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: the turn is taken from a live process", promise: "P2", file: "internal/daemon/feeding/feeder.go",
			old: "case f.HasExited(pid, other.owner>>pidBits):", new: "case pid > 0:", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: a dead process is assumed not to have fed", promise: "P2", file: "internal/daemon/feeding/feeder.go",
			old: "s.lastFeed.Store(int64(f.Now()))\n\t\t\treturn true", new: "return true", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: the helper's heartbeats count under an older master", promise: "P2", file: "internal/daemon/feeding/backup.go",
			old: "r.HelperCounts && ", new: "", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: the helper counts an undeclared store", promise: "P2", file: "internal/daemon/feeding/backup.go",
			old: " && r.Counts(store)", new: " && store != \"\"", tests: "internal/daemon/feeding",
		},
		{
			name: "watchdog chip: the master overlooks the helper's heartbeats", promise: "P2", file: "fencing/bytime.go",
			old: "b.lastSignOfLife = later(b.lastSignOfLife, s.HelperWrote)", new: "", tests: "fencing", only: "TestByTimeCases",
		},
		{
			name: "watchdog chip: the master takes a torn record of the helper as unchanged", promise: "P2", file: "fencing/bytime.go",
			old: " && !s.HelperUnread", new: "", tests: "fencing", only: "TestByTimeCases",
		},
		{
			name: "watchdog chip: a master keeps its count across another master", promise: "P2", file: "internal/agent/master/ownterms.go",
			old: "before == o.last.Term.Term", new: "true", tests: "internal/agent/master", only: "TestOnlyAnotherMaster",
		},
	}
}
