package mutants

// liveMutants are the mistakes around a change of settings in a running cluster.
func liveMutants() []mutant {
	const sim, power, transition = "internal/testkit/sim", "internal/agent/watch/power", "internal/agent/watch/transition/part.go"
	return []mutant{
		{
			name: "a shorter silence applies to an earlier suspicion", promise: "P2", file: transition,
			old: "if t.blockingHost(r) != \"\" {", new: "if false {", tests: sim, only: "TestChangeOfTiming",
		},
		{
			name: "a store that no host can write to replaces one that works", promise: "P5", file: transition,
			old: "if !slices.Contains(works, name) &&", new: "if false &&", tests: sim, only: "TestChangeOfStores",
		},
		{
			name: "heartbeats are expected on a store that a host does not know", promise: "P5", file: "internal/config/transition.go",
			old: "return c.transition != nil && slices.Contains(c.transition.Added, name)", new: "return false", tests: "internal/config",
		},
		{
			name: "readings of a replaced device count for its successor", promise: "P2", file: power + "/follow.go",
			old: "setDevices(next.levels(), retired)", new: "setDevices(next.levels(), retired[:0])", tests: power,
		},
		{
			name: "a power-off goes to a replaced device", promise: "P4", file: power + "/follow.go",
			old: "dev.retired.Store(true)", new: "dev.retired.Store(false)", tests: power,
		},
		{
			name: "a cut counts for a device that was pointed elsewhere", promise: "P1", file: "internal/recovery/cut.go",
			old: "if d.target != ct.cfg.storageTarget(h.ID, name) {", new: "if d.target == name {",
			tests: "internal/recovery", only: "TestVerificationCountsOnlyForItsTarget",
		},
		{
			name: "a cut that begins during a change loses its device", promise: "P1", file: "internal/agent/core/settings/prepare.go",
			old: "if err := st.d.CheckCuts(p.New); err != nil {", new: "if false {", tests: sim, only: "TestChangeOfFencing",
		},
		{
			name: "the helper leaves a store that the master relies on", promise: "P4", file: "internal/daemon/helper/heartbeats.go",
			old: " || b.agentSettledMark.Load() != cfg.SettledMark()", new: "", tests: sim, only: "TestChangeOfStores",
		},
		{
			name: "a power-off is sent after fencing was switched off", promise: "P4", file: "internal/agent/master/fence/permit.go",
			old: "action == haven.ActionNone || action == haven.ActionBlink", new: "action == haven.ActionBlink", tests: sim, only: "TestChangeOfFencing",
		},
	}
}
