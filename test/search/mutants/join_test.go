package mutants

// joinMutants are the mistakes that would let a machine in that was not invited, or under a member's name.
func joinMutants() []mutant {
	const join = "internal/agent/operator/join"
	return []mutant{
		{
			name: "a used join token works for another key", promise: "P1", file: join + "/applicant.go",
			old: "(!sameKey || now.Sub(i.Joined) > repeatWindow)", new: "now.Sub(i.Joined) > repeatWindow", tests: join, only: "TestInvalidJoinTokensAreRefused",
		},
		{
			name: "a join token works for another host name", promise: "P1", file: join + "/applicant.go",
			old: "case a.Host != i.Host:", new: "case false:", tests: join, only: "TestInvalidJoinTokensAreRefused",
		},
		{
			name: "a certificate request for somebody else redeems a join token", promise: "P1", file: join + "/applicant.go",
			old: "a.request.Binding != a.invited.Hash", new: "false", tests: join, only: "TestRedeemingAgainNeedsTheKeyAndIsAudited",
		},
		{
			name: "a restore revives a join token", promise: "P1", file: "internal/ledger/apply.go",
			old: "s.Invitations = nil", new: "", tests: "internal/ledger", only: "TestRestoreRevivesNoInvitation",
		},
		{
			name: "the signer certifies an operator", promise: "P1", file: "internal/pki/signer.go",
			old: "if !id.IsHost() && ", new: "if false && ", tests: "internal/pki", only: "TestSignerCannotCertifyOperators",
		},
	}
}
