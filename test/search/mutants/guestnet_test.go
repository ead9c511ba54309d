package mutants

// guestNetworkMutants move VMs without a good reason, or miss a lost network.
func guestNetworkMutants() []mutant {
	const sim, rules, watch = "internal/testkit/sim", "internal/hostinfo/guestnet", "internal/agent/watch/netwatch"
	return []mutant{
		{
			name: "VMs move although most hosts lost their network", promise: "P6", file: rules + "/evaluate.go",
			old: "count[haven.No] > count[haven.Yes]", new: "false", tests: sim, only: "TestNoMoveWhenMostLoseUplink",
		},
		{
			name: "a VM returns to a flapping uplink", promise: "P6", file: "internal/recovery/network.go",
			old: "unasked && left != nil", new: "false", tests: sim, only: "TestFlappingUplinkMovesOnce",
		},
		{
			name: "a silent network probe needs no witnesses", promise: "P5", file: rules + "/evaluate.go",
			old: "len(connected) > 0 && p.Listened", new: "p.Listened", tests: rules, only: "TestVerdicts",
		},
		{
			name: "a replayed network probe counts", promise: "P5", file: rules + "/evaluate.go",
			old: " && s.Count+maxLag >= sender.OwnStamp.Count", new: "", tests: rules, only: "TestVerdicts",
		},
		{
			name: "a forged network probe counts", promise: "P5", file: watch + "/frame.go",
			old: "hmac.Equal(seal(key, n, stamp), frame[:probeBytes])", new: "true", tests: watch, only: "TestOnlyAuthenticFramesOnTheVLANCount",
		},
	}
}
