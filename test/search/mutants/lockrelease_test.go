package mutants

// lockReleaseMutants are the mistakes that release the locks of a running machine.
func lockReleaseMutants() []mutant {
	const (
		sim, spares = "internal/testkit/sim", "^TestNFSReleaseSparesRunningHosts$"
		decide      = "internal/recovery/lockrelease"
		send        = "internal/agent/master/fence/lockrelease_nfs.go"
		check       = "internal/agent/host/lockcheck"
	)
	return []mutant{
		{
			name: "lock release: a host that answers is released", promise: "P11", file: send,
			old: `err != nil || alive != ""`, new: "err != nil", tests: sim, only: spares,
		},
		{
			name: "lock release: the mount's own address is not probed", promise: "P11", file: send,
			old: "findAlive(ctx, host, address)", new: "findAlive(ctx, host)", tests: sim, only: spares,
		},
		{
			name: "lock release: a ticket outlasts a boot", promise: "P11", file: "internal/netx/nfs4/nfs4.go",
			old: "TicketLifetime = 3 * time.Second", new: "TicketLifetime = time.Minute", tests: sim, only: spares,
		},
		{
			name: "lock release: a ticket's age does not count from the probe", promise: "P11", file: send,
			old: "ticket.Issued = probed", new: "", tests: sim, only: spares,
		},
		{
			name: "lock release: a shared identity is released", promise: "P11", file: decide + "/survey.go",
			old: `case other != "":`, new: "case false:", tests: sim, only: spares,
		},
		{
			name: "lock release: a client that no voter has found is released", promise: "P11", file: decide + "/survey.go",
			old: "case sv.hasLookups && ", new: "case false && ", tests: decide, only: "TestOnlyAVoterThatHasFound",
		},
		{
			name: "lock release: an unknown client counts as an ended session", promise: "P2", file: send,
			old: "if err == nil && answer.Ticket == nil {", new: "if false {", tests: sim, only: "TestUnknownClientAtAnotherDaemonIsNoProof",
		},
		{
			name: "lock release: an identity of an earlier boot counts", promise: "P11", file: "internal/ledger/locktests.go",
			old: " || h.LockTests.Boot != h.Boot", new: "", tests: decide, only: "TestOnlyVerifiedUnsharedClientsAreReleased",
		},
		{
			name: "lock release: it runs long after the proof", promise: "P11", file: decide + "/jobs.go",
			old: " && !tooLate(now, s, in)", new: "", tests: decide, only: "TestBuiltInReleaseEndsOnReconnectOrTimeout",
		},
		{
			name: "lock release: a storage cut counts as death", promise: "P11", file: decide + "/check.go",
			old: "case haven.ProofPowerOff, ", new: "case haven.ProofDevice, haven.ProofPowerOff, ", tests: decide, only: "TestNoReleaseForAHostThatMayRun",
		},
		{
			name: "lock release: an RBD lock is removed without a proof", promise: "P11", file: decide + "/jobs.go",
			old: "c.RBD && in.Proof != nil", new: "c.RBD", tests: decide, only: "TestRevokedLeaseRemovesNoRBDLock",
		},
		{
			name: "lock release: another address's RBD lock is removed", promise: "P11", file: "fencing/ceph/unlock.go",
			old: " || !u.isOfHost(lock)", new: "", tests: "fencing/ceph", only: "TestOnlyAutomaticLocksOfTheHostAreRemoved",
		},
		{
			name: "lock release: one of two known identities is guessed", promise: "P11", file: check + "/identity.go",
			old: "case 1:", new: "case 1, 2:", tests: check, only: "TestNFSIdentityFollowsServerAndHostnameChanges",
		},
		{
			name: "lock release: a verified name is sent again", promise: "P11", file: check + "/identity.go",
			old: "caller.Verify(ctx, id.server, id.minor)", new: "caller.Verify(ctx, id.server, id.minor, id.owner)", tests: check, only: "TestLiveNameIsSentOncePerBoot",
		},
		{
			name: "lock release: an unsafe server is forgotten in a restart", promise: "P11", file: check + "/nfs.go",
			old: "_ = t.unsafe.sync(n.UnsafeFile)", new: "", tests: check, only: "TestUnsafeServerIsNotCalled",
		},
		{
			name: "lock release: a step's test runs its command", promise: "P11", file: check + "/steps.go",
			old: "step.Command = step.TestCommand", new: "", tests: check, only: "TestStepsRunOnlyTheirTests",
		},
	}
}
