package consensus

import (
	"testing"

	"github.com/haven-ha/haven/internal/ledger"
)

func TestSnapshotEndsTheWaitForAnEntry(t *testing.T) {
	m := fsm{nd: New(Deps{Ledger: ledger.NewStore(), WakeDetector: func() {}})}
	var calls [][]error
	m.nd.awaited.add([]byte("entry"), func(results []error) { calls = append(calls, results) })
	snapshot, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := m.Restore(snapshot); err != nil {
			t.Fatal(err)
		}
	}
	if len(calls) != 1 || calls[0] != nil {
		t.Errorf("want one call without results, got %v", calls)
	}
}
