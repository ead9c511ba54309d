package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// LedgerIndex is that of the latest log entry in this agent's copy of the ledger.
func (nd *Node) LedgerIndex() (index uint64) {
	nd.d.Ledger.View(func(_ *ledger.State, at ledger.Position) { index = at.Index })
	return index
}

// Propose commits commands, in order. Commands that the ledger rejects are
// logged and dropped: the machine looks at the ledger again and decides anew.
func (nd *Node) Propose(ctx context.Context, cmds ...ledger.Command) error {
	_, err := nd.Commit(ctx, cmds...)
	return err
}

// Commit is propose with the ledger's word on each command.
func (nd *Node) Commit(ctx context.Context, cmds ...ledger.Command) ([]error, error) {
	var all []error
	level := nd.d.Ledger.Level()
	for len(cmds) > 0 {
		n, data, err := packEntry(level, cmds)
		if err != nil {
			return all, err
		}
		ctx, cancel := context.WithTimeout(ctx, ApplyTimeout)
		answer, err := nd.applyEntry(ctx, data)
		cancel()
		if err != nil {
			return all, fmt.Errorf("commit %s: %w", ledger.Kind(cmds[0]), err)
		}
		errs, ok := answer.Value.([]error)
		if !ok {
			return all, fmt.Errorf("commit %s: the ledger answers %v", ledger.Kind(cmds[0]), answer.Value)
		}
		for i, e := range errs {
			if e != nil {
				nd.d.Log.Info("the ledger did not take a command", "command", ledger.Kind(cmds[i]), "error", e)
			}
		}
		all = append(all, errs...)
		cmds = cmds[n:]
	}
	return all, nil
}

// packEntry encodes as many of the commands as fit into one log entry, as every
// agent understands them while a level is in force.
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

// ApplyTimeout bounds one commit through Raft.
const ApplyTimeout = 5 * time.Second

// VerifyLeadership makes sure that this agent still leads, in the term that decided. When
// it returns, the word of the majority is at most one lease old.
func (nd *Node) VerifyLeadership(ctx context.Context, m *Leadership) (err error) {
	if nd.d.Asked != nil {
		answered := nd.d.Asked(nil)
		defer func() { nd.tellRead(answered, err) }()
	}
	for {
		if g := nd.d.Ledger.Generation(); g != m.Term.Generation {
			return fmt.Errorf("%w: the ledger was restored: it has generation %d, decided in %d", haven.ErrNotMaster, g, m.Term.Generation)
		}
		v, err := nd.Election.Verify(ctx)
		if err != nil {
			return err
		}
		if v.Term != m.Term.Term {
			return fmt.Errorf("%w: term is %d, decided in %d", haven.ErrNotMaster, v.Term, m.Term.Term)
		}
		if v.Age(time.Now()) <= nd.d.Config.Raft.Lease {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("verify leadership in time: %w", err)
		}
	}
}
