package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// machine is the replicated state machine that the election drives.
type machine struct{ nd *Node }

// Apply carries out a log entry. An entry that cannot be read, or raises the level
// too far, was written by a newer agent; this one must not go on with a ledger that is
// not the others'.
func (m machine) Apply(index, term uint64, at time.Time, data []byte) any {
	var told []ledger.Event
	answer := m.nd.d.Ledger.ApplyTelling(index, term, data, func(e ledger.Event) { told = append(told, e) })
	m.nd.Events.Add(m.nd.d.Ledger.Generation(), index, at, told)
	if err, broken := answer.(error); broken {
		m.nd.d.Fail(fmt.Errorf("apply log entry %d: %w; this agent is too old for the cluster", index, err))
	}
	if words, applied := answer.([]error); applied && m.nd.d.Applied != nil {
		m.nd.d.Applied(ledger.Position{Index: index, Term: term}, data, words)
	}
	m.nd.d.Wake()
	return answer
}

func (m machine) Snapshot() ([]byte, error) { return m.nd.d.Ledger.Snapshot() }

func (m machine) Restore(state []byte) error {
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

// Outcome is what came of a commit, or of a verified read of the ledger.
type Outcome struct {
	// Index is that of the entry that was committed, or of the last one that was read.
	Index      uint64
	Generation uint64  // of the ledger that was read
	Words      []error // of the ledger, on each command
	// Err is election.ErrAmbiguous when the entry may be committed all the same.
	Err error
}

// applyEntry commits one log entry.
func (nd *Node) applyEntry(ctx context.Context, entry []byte) (election.Applied, error) {
	if nd.d.Asked == nil {
		return nd.Election.Apply(ctx, entry)
	}
	answered := nd.d.Asked(entry)
	answer, err := nd.Election.Apply(ctx, entry)
	words, _ := answer.Value.([]error)
	answered(Outcome{Index: answer.Index, Words: words, Err: err})
	return answer, err
}

// tellRead tells what the ledger has for those who read it after a verification.
func (nd *Node) tellRead(answered func(Outcome), err error) {
	o := Outcome{Err: err}
	nd.d.Ledger.View(func(s *ledger.State, at ledger.Position) { o.Generation, o.Index = s.Generation, at.Index })
	answered(o)
}
