package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// fsm is the replicated state machine that the election drives.
type fsm struct{ nd *Node }

// Apply applies a log entry. An entry that cannot be decoded, or raises the level too far, was written by
// a newer agent. This agent then fails rather than continue with a ledger that differs from the others.
func (m fsm) Apply(index, term uint64, at time.Time, data []byte) any {
	var emitted []ledger.Event
	answer := m.nd.d.Ledger.ApplyTelling(index, term, data, func(e ledger.Event) { emitted = append(emitted, e) })
	m.nd.Events.Add(m.nd.d.Ledger.Generation(), index, at, emitted)
	if err, broken := answer.(error); broken {
		m.nd.d.Fail(fmt.Errorf("apply log entry %d: %w; this agent is too old for the cluster", index, err))
	}
	if results, applied := answer.([]error); applied && m.nd.d.Applied != nil {
		m.nd.d.Applied(ledger.Position{Index: index, Term: term}, data, results)
	}
	m.nd.d.Wake()
	return answer
}

func (m fsm) Snapshot() ([]byte, error) { return m.nd.d.Ledger.Snapshot() }

func (m fsm) Restore(state []byte) error {
	defer m.nd.d.Wake()
	if err := m.nd.d.Ledger.Restore(state); err != nil {
		if errors.Is(err, ledger.ErrLevel) {
			m.nd.d.Fail(fmt.Errorf("take over the ledger: %w", err))
		}
		return err
	}
	m.nd.d.Ledger.View(func(s *ledger.State, at ledger.Position) { m.nd.Events.Jump(s.Generation, at.Index) })
	return nil
}

// Outcome is the result of a commit or of a verified read of the ledger.
type Outcome struct {
	// Index is the index of the committed entry, or of the last entry read.
	Index      uint64
	Generation uint64  // of the ledger that was read
	Words      []error // the result of each command
	// Err is election.ErrAmbiguous if the entry may have been committed anyway.
	Err error
}

// applyEntry commits one log entry.
func (nd *Node) applyEntry(ctx context.Context, entry []byte) (election.Applied, error) {
	if nd.d.Asked == nil {
		return nd.Election.Apply(ctx, entry)
	}
	answered := nd.d.Asked(entry)
	answer, err := nd.Election.Apply(ctx, entry)
	results, _ := answer.Value.([]error)
	answered(Outcome{Index: answer.Index, Words: results, Err: err})
	return answer, err
}

// reportRead passes the ledger position after a leadership check to the Asked hook.
func (nd *Node) reportRead(answered func(Outcome), err error) {
	o := Outcome{Err: err}
	nd.d.Ledger.View(func(s *ledger.State, at ledger.Position) { o.Generation, o.Index = s.Generation, at.Index })
	answered(o)
}
