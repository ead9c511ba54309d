package mutants

// waitMutants end a wait that is still needed.
func waitMutants() []mutant {
	return []mutant{
		{
			name: "the grace ends while a host is booting", promise: "P6", file: "internal/agent/watch/detect/startup.go",
			old: "g.seen[h.ID] || exempt", new: "true || exempt", tests: "internal/testkit/sim", only: "TestColdStartGrace",
		},
		{
			name: "a survivor of an outage ends the wait for booting hosts", promise: "P6", file: "internal/agent/core/evidence/startup.go",
			old: "s.began, s.complete = now, false", new: "s.began = now", tests: "internal/agent/core/evidence", only: "TestStartup",
		},
		{
			name: "a host with a late switch port is powered off", promise: "P12", file: "detector/holds.go",
			old: "case h.Awaited:", new: "case false:", tests: "internal/testkit/sim", only: "TestLateSwitchPort",
		},
		{
			name: "an outage uses up the wait for late hosts", promise: "P12", file: "internal/agent/watch/detect/latehosts/latehosts.go",
			old: "if !in.Blind {", new: "if true {", tests: "internal/agent/watch/detect/latehosts", only: "TestHostIsAwaitedOnlyAfterACommonOutage",
		},
		{
			name: "a host is powered off as soon as its BMC returns", promise: "P12", file: "internal/agent/master/fence/permit.go",
			old: "if wait > 0 {", new: "if wait < 0 {", tests: "internal/testkit/sim", only: "TestHostWhoseBMCReturnsFirstIsNotTouched",
		},
		{
			name: "a survivor gives no host time to boot", promise: "P12", file: "internal/agent/watch/detect/outage.go",
			old: " || lp.bootWait(h.ID, now) > 0", new: "", tests: "internal/testkit/sim", only: "TestHostsThatFailedWithTheQuorumGetTimeToBoot",
		},
		{
			name: "a power-on races with the lock release", promise: "P11", file: "internal/recovery/fence_poweron_rules.go",
			old: "case fc.in.LockReleasePending[in.ID]:", new: "case false:", tests: "internal/testkit/sim", only: "TestPowerOnWaitsForTheLockRelease",
		},
		{
			name: "outdated gossip ends the grace", promise: "P12", file: "internal/agent/watch/detect/startup.go",
			old: "(wroteHeartbeatSince(h, began) || h.Storeless)", new: "(wroteHeartbeatSince(h, began) || true)", tests: "internal/agent/watch/detect",
		},
		{
			name: "a source resumes long after its target fell silent", promise: "P1", file: "internal/recovery/migration_outcome.go",
			old: "< retryResumeFor", new: "< 100*retryResumeFor", tests: "internal/recovery", only: "TestScenarios",
		},
		{
			name: "a helper's list from before the VM started frees it", promise: "P1", file: "internal/recovery/knowledge/lastheartbeat.go",
			old: "helperListed > agentListed", new: "helperListed > 0", tests: "internal/testkit/sim", only: "TestHostIsFencedWithoutAnEmptyLastHeartbeat",
		},
		{
			name: "memory is resumed after an order to another host", promise: "P10", file: "internal/ledger/savedmemory.go",
			old: "vm.LastHostOnlyEpoch == vm.Epoch && ", new: "", tests: "internal/testkit/sim", only: "TestMemoryIsNotResumedAfterAnUnreportedStart",
		},
		{
			name: "a shutdown is fenced before its delay is over", promise: "P4", file: "internal/recovery/shutdown_stranded.go",
			old: "!runs || !now.After(end)", new: "!runs || end.IsZero()", tests: "internal/testkit/sim", only: "TestShutdownThatDoesNotEnd",
		},
		{
			name: "writes of a silent host are forgotten", promise: "P4", file: "internal/agent/watch/detect/diskwatch/tracker.go",
			old: "f.changed && f.changedFrom >= before", new: "false", tests: "internal/testkit/sim", only: "TestShutdownThatDoesNotEnd",
		},
		{
			name: "an overdue host that answers is proved off", promise: "P2", file: "detector/power.go",
			old: "s.h.ShutdownOverdue && s.st.lastCertain.ok", new: "false", tests: "detector", only: "TestOverdueHost",
		},
		{
			name: "a watchdog proves an overdue host dead although it answers", promise: "P2", file: "internal/recovery/incident_proof.go",
			old: "if k.ShutdownOverdue && ", new: "if false && ", tests: "internal/recovery", only: "TestOverdueHost",
		},
		{
			name: "any new boot confirms that a VM is absent", promise: "P1", file: "internal/recovery/inventory_boots.go",
			old: "sc.in.Hosts[h.ID].Rebooted && ", new: "", tests: "internal/recovery", only: "TestNewBootListsOnlyForItsOwnMachine",
		},
		{
			name: "a watchdog proves a live host dead while the cluster starts", promise: "P2", file: "internal/recovery/incident_proof.go",
			old: " && k.Inactive()", new: "", tests: "internal/recovery", only: "TestWatchdogProofAtStart",
		},
		{
			name: "a VM waits for its next retry although its bridge is there", promise: "P12", file: "internal/recovery/restart_requirements.go",
			old: "if waitsAlready || (", new: "if !waitsAlready && (", tests: "internal/testkit/sim", only: "TestVMStartsWhenALateBridgeIsThere",
		},
		{
			name: "a host whose power-off hung is powered on again", promise: "P12", file: "internal/recovery/fence_poweron_rules.go",
			old: "if fc.in.PowerSigns[in.ID].AnnouncedOff {", new: "if false {", tests: "internal/testkit/sim", only: "TestHostWhosePowerOffHangsStaysOff",
		},
		{
			name: "a resumed power-on ignores a boot that never registered", promise: "P7", file: "internal/agent/master/fence/poweron_signs.go",
			old: "k.RanUnregisteredAfter(offBy)", new: "k.RanUnregisteredAfter(offBy.AddDate(1, 0, 0))", tests: "internal/testkit/sim", only: "TestResumedPowerOnLeavesOffAHostThatHasBooted",
		},
	}
}
