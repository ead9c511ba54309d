package mutants

// storeVoteMutants are the mistakes that give two hosts two masters, or lose a commit.
func storeVoteMutants() []mutant {
	const vote = "election/internal/storevote"
	return []mutant{
		{
			name: "the store votes twice in a term", promise: "P3", file: vote + "/seat.go",
			old: "s.Other.Term < term", new: "s.Other.Term <= term", tests: vote, only: "TestOneVoteInATerm",
		},
		{
			name: "the store votes for a stale log", promise: "P7", file: vote + "/seat.go",
			old: " && s.Covers(last)", new: "", tests: vote, only: "TestVoteAndCommitSeeEachOther",
		},
		{
			name: "the store's record stays where a late write lands", promise: "P7", file: vote + "/record.go",
			old: "w.lane, w.failed = 0, false", new: "w.failed = false", tests: vote, only: "TestRecordNeverGoesBackwards",
		},
		{
			name: "the store acknowledges an entry without storing it", promise: "P7", file: "election/store_calls.go",
			old: "last.Index == 0 && (hostsAnswer", new: "(hostsAnswer", tests: "election", only: "TestStoreVoteLosesNoCommit|TestLoneHost",
		},
		{
			name: "a slow store confirms a leader that was replaced", promise: "P3", file: "election/store_slow.go",
			old: " && seat.State().Term() <= term", new: "", tests: "election", only: "TestSlowStoreDoesNotConfirmAReplacedLeader",
		},
	}
}
