package obs

import (
	"log/slog"
	"net"
	"slices"
)

// raftMessage rewords the Raft library's common warnings and errors. Those that a healthy cluster
// also logs, when it forms, elects a master or stops an agent, get the level info.
func raftMessage(level slog.Level, msg string, attrs []slog.Attr) (slog.Level, string) {
	cause := func(text string) bool { return slices.ContainsFunc(attrs, slog.String("error", text).Equal) }
	switch msg {
	case "failed to heartbeat to":
		return level, "cannot send a Raft heartbeat to a host"
	case "failed to appendEntries to":
		return level, "cannot replicate the ledger to a host"
	case "failed to make requestVote RPC":
		return level, "cannot ask a host for its vote"
	case "failed to contact":
		return level, "a voter does not answer"
	case "failed to contact quorum of nodes, stepping down":
		return level, "this master reaches too few voters and is stepping down"
	case "failed to decode incoming command":
		return level, "cannot read a Raft message from a host"
	case "heartbeat timeout reached, starting election":
		return level, "no contact with a master; starting an election"
	case "Election timeout reached, restarting election":
		return level, "no master was elected; trying again"
	case "failed to install snapshot", "failed to send snapshot to":
		return level, "cannot copy a snapshot of the ledger between hosts"
	case "peer has newer term, stopping replication":
		return slog.LevelWarn, "a newer election has begun; this master is stepping down"
	case "heartbeat timeout reached, not part of a stable configuration or a non-voter, not triggering a leader election",
		"not part of stable configuration, aborting election":
		return level, "no contact with a master; this host is no voter and waits for an election"
	case "rejecting pre-vote request since node is not in configuration", "rejecting vote request since node is not in configuration":
		return slog.LevelInfo, "refused a vote to a host that is no voter"
	case "rejecting pre-vote request since our last index is greater", "rejecting pre-vote request since our last term is greater",
		"rejecting vote request since our last index is greater", "rejecting vote request since our last term is greater":
		return slog.LevelInfo, "refused a vote to a host whose ledger is behind"
	case "previous log term mis-match", "clearing log suffix":
		return slog.LevelInfo, "replacing ledger entries that a former master did not commit"
	case "appendEntries rejected, sending older logs":
		return slog.LevelInfo, "a host's ledger is behind; sending it older entries"
	case "no known peers, aborting election":
		return slog.LevelInfo, "waiting to join the cluster's ledger"
	case "rejecting pre-vote request since we have a leader", "rejecting vote request since we have a leader":
		return slog.LevelInfo, "refused a vote, because there is a master"
	case "failed to get previous log":
		if cause("log not found") {
			return slog.LevelInfo, "this host's ledger is behind; asking for older entries"
		}
	case "failed to accept connection":
		if cause(net.ErrClosed.Error()) {
			return slog.LevelInfo, "stopped accepting Raft connections"
		}
	}
	return level, msg
}
