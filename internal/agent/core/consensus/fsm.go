package consensus

import (
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
)

// fsm is the replicated state machine that the election drives.
type fsm struct{ nd *Node }

// Apply applies a log entry. An entry that cannot be decoded, or raises the level too far, was written by
// a newer agent. This agent then fails rather than continue with a ledger that differs from the others.
func (m fsm) Apply(index, term uint64, at time.Time, data []byte) any {
	m.nd.stored.discard()
	var emitted []ledger.Event
	answer := m.nd.d.Ledger.ApplyWithEvents(index, term, data, func(e ledger.Event) { emitted = append(emitted, e) })
	m.nd.Events.Add(m.nd.d.Ledger.Generation(), index, at, emitted)
	if err, broken := answer.(error); broken {
		m.nd.d.Fail(fmt.Errorf("apply log entry %d: %w; this agent is too old for the cluster", index, err))
	}
	if results, applied := answer.([]error); applied {
		if m.nd.d.TraceApplied != nil {
			m.nd.d.TraceApplied(ledger.Position{Index: index, Term: term}, data, results)
		}
		for _, e := range m.nd.awaited.take(data) {
			e.applied(results)
		}
	}
	// A pass of the master looks at every VM, and a script may change the policy of each. The next regular pass,
	// within a second, finds such a change.
	if !m.nd.d.Ledger.LastEntryOnlySetPolicy() {
		m.nd.d.WakeDetector()
	}
	return answer
}

func (m fsm) Snapshot() ([]byte, error) { return m.nd.d.Ledger.Snapshot() }

func (m fsm) Restore(state []byte) error {
	defer m.nd.d.WakeDetector()
	if err := m.nd.d.Ledger.Restore(state); err != nil {
		if errors.Is(err, ledger.ErrLevel) {
			m.nd.d.Fail(fmt.Errorf("restore ledger snapshot: %w", err))
		}
		return err
	}
	m.nd.d.Ledger.View(func(s *ledger.State, at ledger.Position) { m.nd.Events.RecordGap(s.Generation, at.Index) })
	for _, e := range m.nd.awaited.take(nil) {
		e.applied(nil)
	}
	return nil
}
