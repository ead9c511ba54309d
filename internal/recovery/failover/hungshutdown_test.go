package failover_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

func TestUndecidedHungShutdownFailsTheCheck(t *testing.T) {
	const fails, warns = "blocking hung-shutdown-needs-operator", "warning hung-shutdown-needs-operator"
	undecided := withReport(func(f *failover.Facts) { f.HungShutdownUndecided = true })
	for name, tt := range map[string]struct {
		set            change
		problems, text string
	}{
		"watchdogs":         {watchdogs, fails, "haven config set response.shutdown.fence=true"},
		"leases":            {withLeases, fails, "set it to false"},
		"settings in files": {allOf(watchdogs, withReport(func(f *failover.Facts) { f.SettingsInFiles = true })), fails, "In haven.yaml"},
		"an upgrade":        {allOf(watchdogs, withReport(func(f *failover.Facts) { f.Upgrading = true })), warns, ""},
	} {
		r := assess(plugNotAccepted(), undecided, tt.set)
		if levelsAndCauses(r) != tt.problems || !strings.Contains(fmt.Sprint(r.Problems), tt.text) {
			t.Errorf("%s: want %q with %q, got %+v", name, tt.problems, tt.text, r)
		}
		if passes := r.State == client.ReadinessReady; passes != (tt.problems == warns) || outcomeLetters(r, hangs) != "yyy" {
			t.Errorf("%s: got %+v", name, r)
		}
	}
	if !client.CauseHungShutdown.NeverStopsRoll() {
		t.Error("it would stop a roll")
	}
}

func TestFenceThatComesTooLateFailsTheCheck(t *testing.T) {
	late := withReport(func(f *failover.Facts) { f.HungShutdownOutlastsTrust = []haven.HostID{"a"} })
	r := assess(plugNotAccepted(), late, watchdogs)
	if levelsAndCauses(r) != "blocking hung-shutdown-needs-operator" || !strings.Contains(fmt.Sprint(r.Problems), "restart_after=8m") {
		t.Errorf("got %+v", r)
	}
}
