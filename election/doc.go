// Package election elects the master and replicates the log of the ledger.
//
// It wraps hashicorp/raft, which no other package imports, and adds the following:
//
//   - A server's identity is tied to its disk. Its random ID is kept in the log
//     store, so the ID cannot outlive the log, and every Raft connection names its
//     target server. A host that has lost its disk is a new server and cannot
//     answer for the old one.
//   - A cluster is bootstrapped only once (bootstrap.go, promises.go). The proposer
//     needs a durable, exclusive promise from a majority of the configured hosts,
//     and a server without a log votes only in the cluster that it promised to join.
//   - At most five hosts vote (voters.go, keeper.go). The others run an idle Raft
//     node, which the leader can promote when a voter fails.
//   - With two hosts, a store (shared storage) is the third voter (store.go,
//     internal/storevote).
//   - Leadership can be verified, with a bound on the verification's age
//     (leadership.go). Only responses to requests sent after the verification
//     began are counted.
//   - A leader whose disk hangs detects that and fails (selfcheck.go). Raft alone
//     would keep sending heartbeats.
//
// There are two limits. Restoring an old copy of a host's data directory, as by
// rolling back a virtual disk, breaks Raft's guarantees; remove the directory
// instead. And a partition during the first bootstrap, combined with the loss of a
// disk that held a promise, can create two clusters unless a store or a reachable
// peer shows that a ledger exists.
package election
