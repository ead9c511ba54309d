package pending_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent/operator/pending"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func entry(n int, outcome ledger.Outcome) ledger.Act {
	return ledger.Act{By: "ann", At: time.Unix(int64(n), 0).UTC(), Outcome: outcome}
}

func TestQueueSurvivesRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.json")
	q, err := pending.Open(path)
	must.NoError(t, err)
	must.NoError(t, q.Put(entry(1, ledger.OutcomeDone)))
	must.NoError(t, q.Put(entry(2, ledger.OutcomeBegun)))
	must.NoError(t, q.Put(entry(2, ledger.OutcomeFailed)))
	must.NoError(t, q.RemoveRecorded(entry(1, ledger.OutcomeDone)))
	must.NoError(t, q.RemoveRecorded(entry(2, ledger.OutcomeBegun))) // Its end is still to be recorded.
	q, err = pending.Open(path)
	must.NoError(t, err)
	if got := q.All(); !slices.Equal(got, []ledger.Act{entry(2, ledger.OutcomeFailed)}) {
		t.Errorf("got %+v", got)
	}
}

func TestFullQueueDropsTheOldestEntry(t *testing.T) {
	q, err := pending.Open("")
	must.NoError(t, err)
	for n := range pending.Limit + 1 {
		must.NoError(t, q.Put(entry(n, ledger.OutcomeDone)))
	}
	if all := q.All(); len(all) != pending.Limit || all[0] != entry(1, ledger.OutcomeDone) {
		t.Errorf("%d entries, beginning with %+v", len(all), all[0])
	}
}

func TestDamagedFileIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.json")
	must.NoError(t, os.WriteFile(path, []byte("[{"), 0o600))
	q, err := pending.Open(path)
	if err == nil {
		t.Error("no error")
	}
	must.NoError(t, q.Put(entry(1, ledger.OutcomeDone)))
	if kept, err := os.ReadFile(path + ".damaged"); string(kept) != "[{" {
		t.Errorf("kept %q, %v", kept, err)
	}
}

func TestEntryStaysInMemoryIfFileIsUnwritable(t *testing.T) {
	q, err := pending.Open(filepath.Join(t.TempDir(), "missing", "audit.json"))
	must.NoError(t, err)
	if err := q.Put(entry(1, ledger.OutcomeDone)); err == nil || len(q.All()) != 1 {
		t.Errorf("error %v, entries %+v", err, q.All())
	}
}
