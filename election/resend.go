package election

import "github.com/hashicorp/raft"

// matchSnapshot lets entries follow this server's snapshot although its log already goes beyond it.
// The library looks for the previous entry only in the log, where an installed snapshot leaves none.
// A leader that missed the answer to the first entries after a snapshot would then be refused, and
// would send that snapshot again and again. The entries are still compared with the log one by one.
func (n *Node) matchSnapshot(command any) {
	q, ok := command.(*raft.AppendEntriesRequest)
	if ok && n.snapshot.is(q.PrevLogEntry, q.PrevLogTerm) && n.raft.AppliedIndex() >= q.PrevLogEntry {
		// The library commits up to the end of the local log, which may go on with an older leader's entries.
		q.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries)))
		q.PrevLogEntry, q.PrevLogTerm = 0, 0 // The library then skips its own check.
	}
}
