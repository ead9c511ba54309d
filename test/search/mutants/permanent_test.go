package mutants

// permanentCheckMutants show that the simulator notices a power-off during a POST, an overfilled host, and a
// mistake in the shipped libvirt hook.
func permanentCheckMutants() []mutant {
	return []mutant{
		{
			name: "a host is powered off during its POST after a loss of power", promise: "P12", file: "internal/agent/watch/detect/startup.go",
			old: "max(0, haven.MaxBootDuration-age)", new: "0", tests: simulator, only: "TestHostsFinishTheirPOST/after_most",
		},
		{
			name: "a failover overfills the host that its VM prefers", promise: "rules", file: "vmrestart/planner.go",
			old: "return p.memoryMiB[v], max(0, p.vms[v].VCPUs)", new: "return 0, max(0, p.vms[v].VCPUs)", tests: simulator, only: "TestFailoverOverfillsNoHost",
		},
		{
			name: "a VM overfills the host where it lost its room", promise: "rules", file: "internal/recovery/placement_return.go",
			old: "case t.movedIn.After(down):", new: "case false:", tests: simulator, only: "TestVMThatLostItsRoomNeedsFreeMemory/to_a_migration",
		},
		{
			name: "the hook ignores the agent's refusal", promise: "P1", file: "internal/daemon/hook/hook.go",
			old: "case err == nil:\n", new: "case err == nil:\n\t\ta.Refusal = \"\"\n", tests: simulator, only: "TestStartOfAVMInUseIsDestructive",
		},
	}
}
