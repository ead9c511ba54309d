package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// ApplyTimeout bounds one commit through Raft.
const ApplyTimeout = 5 * time.Second

// LedgerIndex returns the index of the last log entry applied to this agent's ledger.
func (nd *Node) LedgerIndex() (index uint64) {
	nd.d.Ledger.View(func(_ *ledger.State, at ledger.Position) { index = at.Index })
	return index
}

// LatestChecksum returns the newest checksum of this agent's ledger, with the log index at which
// it was computed, for the agent's report.
func (nd *Node) LatestChecksum() peer.LedgerMark {
	marks := nd.d.Ledger.RecentFingerprints()
	if len(marks) == 0 {
		return peer.LedgerMark{}
	}
	m := marks[len(marks)-1]
	return peer.LedgerMark{Index: m.Index, Sum: m.Sum}
}

// Propose commits commands in order. Rejected commands are logged and dropped: the caller reads the ledger
// again and makes a new decision.
func (nd *Node) Propose(ctx context.Context, cmds ...ledger.Command) error {
	_, err := nd.Commit(ctx, cmds...)
	return err
}

// Commit applies the commands through Raft and returns one error per command, nil if it was accepted.
func (nd *Node) Commit(ctx context.Context, cmds ...ledger.Command) ([]error, error) {
	return nd.CommitThen(ctx, cmds, nil)
}

// CommitThen is like Commit, with a callback. It calls applied when this agent applies the first of the log
// entries that hold the commands, and passes the results of that entry. If CommitThen returns
// election.ErrAmbiguous, the call may come up to AwaitEntryTimeout later, or never. If a snapshot arrives first, it is
// unknown whether the entry was committed, and applied gets nil. The callback must not block.
func (nd *Node) CommitThen(ctx context.Context, cmds []ledger.Command, applied func(results []error)) ([]error, error) {
	var all []error
	level := nd.d.Ledger.Level()
	for len(cmds) > 0 {
		n, data, err := packEntry(level, cmds)
		if err != nil {
			return all, err
		}
		var awaited *awaitedEntry
		if applied != nil && len(all) == 0 {
			awaited = nd.awaited.add(data, applied)
		}
		ctx, cancel := context.WithTimeout(ctx, ApplyTimeout)
		answer, err := nd.applyEntry(ctx, data)
		cancel()
		if err != nil {
			if errors.Is(err, election.ErrAmbiguous) {
				nd.pending.add(cmds[:n])
			} else {
				nd.awaited.remove(awaited)
			}
			return all, fmt.Errorf("commit %s: %w", ledger.Kind(cmds[0]), err)
		}
		errs, ok := answer.Value.([]error)
		if !ok {
			return all, fmt.Errorf("commit %s: unexpected result from the ledger: %v", ledger.Kind(cmds[0]), answer.Value)
		}
		for i, e := range errs {
			if e != nil {
				nd.d.Log.Info("the ledger rejected a command", "command", ledger.Kind(cmds[i]), "why", ledger.Reason(e))
			}
		}
		all = append(all, errs...)
		cmds = cmds[n:]
	}
	return all, nil
}

// packEntry encodes as many commands as fit into one log entry, in the format of the given ledger level,
// and returns their number.
func packEntry(level int, cmds []ledger.Command) (int, []byte, error) {
	n := len(cmds)
	for {
		data, err := ledger.EncodeAt(level, cmds[:n]...)
		if err != nil {
			return 0, nil, err
		}
		if len(data) <= election.MaxCommand || n == 1 {
			return n, data, nil
		}
		n = (n + 1) / 2
	}
}

// VerifyLeadership confirms that this agent still leads in the term of m. On success, the majority's
// confirmation is at most one lease old.
func (nd *Node) VerifyLeadership(ctx context.Context, m *Leadership) (err error) {
	if nd.d.OnRaftRequest != nil {
		answered := nd.d.OnRaftRequest(nil)
		defer func() { nd.traceRead(answered, err) }()
	}
	for {
		if g := nd.d.Ledger.Generation(); g != m.Term.Generation {
			return fmt.Errorf("%w: the ledger was restored as generation %d, and the decision was made in generation %d", haven.ErrNotMaster, g, m.Term.Generation)
		}
		v, err := nd.Election.Verify(ctx)
		if err != nil {
			return err
		}
		if v.Term != m.Term.Term {
			return fmt.Errorf("%w: the term is %d, and the decision was made in term %d", haven.ErrNotMaster, v.Term, m.Term.Term)
		}
		if v.Age(time.Now()) <= nd.d.Config.Current().Raft.Lease {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("verify leadership in time: %w", err)
		}
	}
}

// Outcome is the result of a commit or of a leadership check, as passed to the test hook
// Deps.OnRaftRequest. The hook lets tests record when each such request starts and how it ends.
type Outcome struct {
	// Index is the index of the committed entry, or of the last entry read.
	Index      uint64
	Generation uint64  // of the ledger that was read
	Results    []error // the result of each command
	// Err is election.ErrAmbiguous if the entry may have been committed anyway.
	Err error
}

// applyEntry commits one log entry, and reports its start and result to the test hook, if any.
func (nd *Node) applyEntry(ctx context.Context, entry []byte) (election.Applied, error) {
	if nd.d.OnRaftRequest == nil {
		return nd.Election.Apply(ctx, entry)
	}
	answered := nd.d.OnRaftRequest(entry)
	answer, err := nd.Election.Apply(ctx, entry)
	results, _ := answer.Value.([]error)
	answered(Outcome{Index: answer.Index, Results: results, Err: err})
	return answer, err
}

// traceRead passes the result of a leadership check, and the ledger's position after it, to the
// test hook's callback.
func (nd *Node) traceRead(answered func(Outcome), err error) {
	o := Outcome{Err: err}
	nd.d.Ledger.View(func(s *ledger.State, at ledger.Position) { o.Generation, o.Index = s.Generation, at.Index })
	answered(o)
}
