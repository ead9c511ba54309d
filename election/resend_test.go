package election

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestEntriesAfterASnapshotAreSentAgain guards P7. A leader that missed the answer to the first
// entries after a snapshot sends them again, and the follower must accept that.
func TestEntriesAfterASnapshotAreSentAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3, 3, nil)
		c.startAll()
		lead := c.waitLeader(20 * time.Second)
		late := c.hosts[(slices.Index(c.hosts, lead)+1)%3]
		c.eventually(20*time.Second, "three voters", func() bool { return len(late.voters()) == 3 })
		late.crash()
		for i := range 10 {
			c.apply(lead, fmt.Sprint(i))
		}
		if err := lead.node.compact(lead.node.raft.AppliedIndex() - 2); err != nil {
			t.Fatal(err)
		}
		late.start()
		c.apply(lead, "after")
		c.eventually(30*time.Second, "the late host has everything", func() bool { return len(late.fsm.list()) == 11 })

		snaps, err := late.node.stores.snaps.List()
		if err != nil || len(snaps) == 0 {
			t.Fatalf("no snapshot was installed: %v", err)
		}
		snap, next := snaps[0], new(raft.Log)
		if err := lead.node.stores.log.GetLog(snap.Index+1, next); err != nil {
			t.Fatal(err)
		}
		server := func(h *testHost) raft.Server {
			servers := snap.Configuration.Servers
			return servers[slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == h.node.raftConf.LocalID })]
		}
		from, to := server(lead), server(late)
		accepts := func(q raft.AppendEntriesRequest) bool {
			q.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from.ID), Addr: []byte(from.Address)}
			q.Term = lead.node.raft.CurrentTerm()
			var answer raft.AppendEntriesResponse
			if err := lead.node.trans.AppendEntries(to.ID, to.Address, &q, &answer); err != nil {
				t.Fatal(err)
			}
			return answer.Success
		}
		for term, want := range map[uint64]bool{snap.Term: true, snap.Term + 1: false} {
			q := raft.AppendEntriesRequest{PrevLogEntry: snap.Index, PrevLogTerm: term, Entries: []*raft.Log{next}}
			if got := accepts(q); got != want {
				t.Errorf("previous term %d, snapshot's term %d: accepted %t, want %t", term, snap.Term, got, want)
			}
		}

		// The follower has an entry that the leader never compared with its own. It must not commit that.
		last := late.node.raft.LastIndex()
		unchecked := &raft.Log{Index: last + 1, Term: next.Term, Type: raft.LogNoop}
		if !accepts(raft.AppendEntriesRequest{PrevLogEntry: last, PrevLogTerm: next.Term, Entries: []*raft.Log{unchecked}}) ||
			!accepts(raft.AppendEntriesRequest{PrevLogEntry: snap.Index, PrevLogTerm: snap.Term, LeaderCommitIndex: last + 1}) {
			t.Fatal("the follower refused a valid request")
		}
		if got := late.node.raft.CommitIndex(); got > last {
			t.Errorf("the follower committed entry %d on a request that ends with entry %d", got, snap.Index)
		}
	})
}
