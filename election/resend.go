package election

import "github.com/hashicorp/raft"

// matchSnapshot adjusts an AppendEntries request whose previous entry is the last one in this
// server's snapshot, so that Raft accepts it even if the local log is already longer.
//
// hashicorp/raft then looks for the previous entry only in the log, and installing a snapshot does
// not put it there. A leader that lost the response to the first entries after a snapshot would be
// refused, and would resend that snapshot forever. The entries are still compared with the log.
func (n *Node) matchSnapshot(command any) {
	q, ok := command.(*raft.AppendEntriesRequest)
	if ok && n.snapshot.is(q.PrevLogEntry, q.PrevLogTerm) && n.raft.AppliedIndex() >= q.PrevLogEntry {
		// The library commits up to the end of the local log, which may go on with an older leader's entries.
		q.LeaderCommitIndex = min(q.LeaderCommitIndex, q.PrevLogEntry+uint64(len(q.Entries)))
		q.PrevLogEntry, q.PrevLogTerm = 0, 0 // The library then skips its own check.
	}
}
