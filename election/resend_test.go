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
		for term, want := range map[uint64]bool{snap.Term: true, snap.Term + 1: false} {
			q := &raft.AppendEntriesRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from.ID), Addr: []byte(from.Address)},
				Term:      lead.node.raft.CurrentTerm(), PrevLogEntry: snap.Index, PrevLogTerm: term, Entries: []*raft.Log{next},
			}
			var answer raft.AppendEntriesResponse
			if err := lead.node.trans.AppendEntries(to.ID, to.Address, q, &answer); err != nil || answer.Success != want {
				t.Errorf("previous term %d, snapshot's term %d: accepted %t, want %t (%v)", term, snap.Term, answer.Success, want, err)
			}
		}
	})
}
