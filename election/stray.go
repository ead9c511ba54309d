package election

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Raft restores a state on the leader first, as an uncommitted snapshot. If that leader is deposed
// before a majority has the snapshot, its successor writes other entries at those indexes. Raft cannot
// undo a snapshot, so the old leader becomes a stray server: it would reject thousands of entries, or
// apply them to a diverged state. It therefore answers with errStray, and the leader sends it a snapshot.

// errStray is sent over the network and recognized by its text.
var errStray = errors.New("this server has a restored state that was never committed")

// newestSnapshot is the log position of the newest snapshot that was opened.
type newestSnapshot struct {
	mu          sync.Mutex
	index, term uint64
}

func (s *newestSnapshot) note(index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if term > s.term || (term == s.term && index > s.index) {
		s.index, s.term = index, term
	}
}

// is reports whether the snapshot ends with the entry of this index and term.
func (s *newestSnapshot) is(index, term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return index == s.index && term == s.term
}

// contradicts reports whether the entries conflict with the snapshot, given that terms never decrease along a log.
func (s *newestSnapshot) contradicts(entries []*raft.Log) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(entries, func(l *raft.Log) bool { return l.Index <= s.index && l.Term > s.term })
}

// rejectIfStray returns a rejection if the request shows that this server is stray, and nil otherwise.
func (n *Node) rejectIfStray(command any) *raft.AppendEntriesResponse {
	if q, ok := command.(*raft.AppendEntriesRequest); ok && n.snapshot.contradicts(q.Entries) {
		return &raft.AppendEntriesResponse{LastLog: n.raft.LastIndex()}
	}
	return nil
}

// repairStrays makes Raft send a snapshot to stray servers, until ctx ends. It need not retry,
// because a stray server keeps answering with errStray.
func (n *Node) repairStrays(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case last := <-n.trans.strays:
			if n.raft.AppliedIndex() <= last {
				continue // The snapshot must reach beyond the end of the stray server's log.
			}
			err := n.calls.do(ctx, func() error { return n.compact(last) })
			n.cfg.Log.Warn("a server has a restored state that was never committed; replacing it with the master's snapshot", "index", last, "error", err)
		}
	}
}

// compact takes a snapshot and deletes the log up to the given index, so that Raft sends the
// snapshot to any server that needs those entries.
func (n *Node) compact(upTo uint64) error {
	if err := n.raft.Snapshot().Error(); err != nil {
		return fmt.Errorf("take snapshot: %w", err)
	}
	all, err := n.stores.snaps.List()
	if err != nil || len(all) == 0 || all[0].Index <= upTo {
		return errors.Join(errors.New("no snapshot is new enough"), err)
	}
	first, err := n.stores.log.FirstIndex()
	if err != nil || first > upTo {
		return err
	}
	return n.stores.log.DeleteRange(first, upTo)
}
