package agent

import (
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

// machine is the replicated state machine that the election drives.
type machine struct{ a *Agent }

// Apply carries out a log entry. An entry that cannot be read, or raises the level
// too far, was written by a newer agent; this one must not go on with a ledger that is
// not the others'.
func (m machine) Apply(index, term uint64, at time.Time, data []byte) any {
	var told []ledger.Event
	answer := m.a.ledger.ApplyTelling(index, term, data, func(e ledger.Event) { told = append(told, e) })
	m.a.events.Add(m.a.ledger.Generation(), index, at, told)
	if err, broken := answer.(error); broken {
		m.a.fail(fmt.Errorf("apply log entry %d: %w; this agent is too old for the cluster", index, err))
	}
	if words, applied := answer.([]error); applied && m.a.d.Applied != nil {
		m.a.d.Applied(ledger.Position{Index: index, Term: term}, data, words)
	}
	m.a.kick()
	return answer
}

func (m machine) Snapshot() ([]byte, error) { return m.a.ledger.Snapshot() }

func (m machine) Restore(state []byte) error {
	defer m.a.kick()
	if err := m.a.ledger.Restore(state); err != nil {
		if errors.Is(err, ledger.ErrLevel) {
			m.a.fail(fmt.Errorf("take over the ledger: %w", err))
		}
		return err
	}
	m.a.ledger.View(func(s *ledger.State, at ledger.Position) { m.a.events.Jump(s.Generation, at.Index) })
	return nil
}
