package ledger_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestSilenceBeginsAfterARecovery(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	s := ledger.New("lab")
	s.Level, s.Incidents["i"] = ledger.MinLevel, &ledger.Incident{OpenedAt: at(10)}
	for i, to := range []haven.Verdict{haven.VerdictStorageLost, haven.VerdictHealthy, haven.VerdictSuspect} {
		s.Decisions = append(s.Decisions, ledger.Decision{Host: "a", At: at(int64(10 + 10*i)), To: to})
	}
	if got := s.SilentSince(ledger.Outage{Host: "a", Incident: "i", Noticed: at(40)}, at(40)); !got.Equal(at(30)) {
		t.Errorf("silent since second %d, want 30", got.Unix())
	}
}
