package election

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Raft restores a state on the leader first, as a snapshot that nobody has agreed to. When that
// leader falls before a majority has it, the next one writes other entries in its place, and Raft
// cannot take a snapshot back: such a stray server would refuse the log for thousands of entries,
// or apply it to a state that is not the others'. So it says what it is, and is sent the state whole.

// errStray crosses the network as its text.
var errStray = errors.New("this server has a restored state that was never committed")

// newestSnapshot is the place in the log of the newest snapshot that was opened.
type newestSnapshot struct {
	mu          sync.Mutex
	index, term uint64
}

func (s *newestSnapshot) note(index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if term > s.term || term == s.term && index > s.index {
		s.index, s.term = index, term
	}
}

// is reports whether the snapshot ends with the entry of this index and term.
func (s *newestSnapshot) is(index, term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return index == s.index && term == s.term
}

// contradicts says whether a log with these entries cannot have led to the snapshot: terms never fall.
func (s *newestSnapshot) contradicts(entries []*raft.Log) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(entries, func(l *raft.Log) bool { return l.Index <= s.index && l.Term > s.term })
}

// strays returns the answer to a request that shows this server to be stray; else nil.
func (n *Node) strays(command any) *raft.AppendEntriesResponse {
	if q, ok := command.(*raft.AppendEntriesRequest); ok && n.snapshot.contradicts(q.Entries) {
		return &raft.AppendEntriesResponse{LastLog: n.raft.LastIndex()}
	}
	return nil
}

// fetchStrays brings stray servers back, until the context ends. They tell of themselves again
// for as long as that has not happened.
func (n *Node) fetchStrays(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case last := <-n.trans.strays:
			if n.raft.AppliedIndex() <= last {
				continue // Raft takes no snapshot for the end of a log that is longer.
			}
			err := n.calls.do(ctx, func() error { return n.compact(last) })
			n.cfg.Log.Warn("a server has a restored state that was never committed; replacing it with the master's snapshot", "index", last, "error", err)
		}
	}
}

// compact puts a snapshot in the place of the log up to an index, so that Raft sends that to
// whoever needs one of these entries.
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
