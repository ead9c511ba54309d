package views

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/outage"
)

func TestCrashIsReportedWithItsOwnCause(t *testing.T) {
	first := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	vm := &ledger.VM{Attempts: []ledger.Attempt{
		{At: first, StoppedUnexpectedly: true, Detail: "stopped unexpectedly: a signal from earlyoom"},
		{At: first.Add(time.Second), StoppedUnexpectedly: true, Detail: "stopped unexpectedly: panicked"},
	}}
	got := howStopped(outage.Affected{VM: vm, Noticed: first, Cause: ledger.FreedByGone})
	if got != "stopped unexpectedly: a signal from earlyoom" {
		t.Error(got)
	}
}
