package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

func TestWatchdogRunsOnlyIfResetHelps(t *testing.T) {
	now := time.Unix(1e9, 0)
	type change func(*WatchdogRule)
	silent := func(id haven.HostID, length time.Duration, v haven.Verdict) change {
		return func(r *WatchdogRule) {
			r.Input.Hosts[id] = HostView{Verdict: v, Observed: knowledge.Observations{ReportAt: now.Add(-length)}}
		}
	}
	maintained := func(id haven.HostID) change {
		return func(r *WatchdogRule) { r.State.Hosts[id].Maintenance = &ledger.Maintenance{PlannedWorkID: "roll"} }
	}
	pair := func(r *WatchdogRule) {
		delete(r.State.Hosts, "c")
		r.Voters, r.StoreVotes = r.Voters[:2], true
	}
	alone := func(r *WatchdogRule) { delete(r.State.Hosts, "b") }
	empty := func(r *WatchdogRule) { clear(r.State.VMs) }
	witness := func(r *WatchdogRule) { r.State.Hosts["c"].Role = haven.RoleWitness }
	rolling := func(r *WatchdogRule) {
		roll := &ledger.Rollout{}
		roll.ID, roll.Host, roll.Step = "roll", "a", ledger.RollDrain
		r.State.Rollout = roll
	}
	shutdown := func(r *WatchdogRule) { r.State.Shutdown = &ledger.Shutdown{Phase: ledger.ShutdownStopping} }
	newMaster := func(r *WatchdogRule) { r.Input, r.MasterSince = Input{}, now }
	stopped := func(r *WatchdogRule) { r.State.Hosts["a"].Watchdog = haven.Watchdog{} }
	for name, c := range map[string]struct {
		changes []change
		want    string
	}{
		"three hosts":             {nil, ""},
		"armed again":             {[]change{stopped}, ""},
		"two hosts":               {[]change{pair}, ""},
		"one host":                {[]change{pair, alone}, "take over"},
		"no VMs":                  {[]change{empty}, ""},
		"in maintenance":          {[]change{maintained("a")}, "maintenance"},
		"drained by a roll":       {[]change{rolling, maintained("a")}, ""},
		"only a witness is left":  {[]change{witness, maintained("b")}, "take over"},
		"the other is in a roll":  {[]change{pair, rolling, maintained("b")}, ""},
		"cluster shutdown":        {[]change{shutdown}, "shutting down"},
		"an agent restarts":       {[]change{silent("b", 5*time.Second, haven.VerdictStopped)}, ""},
		"an agent stays down":     {[]change{silent("b", time.Minute, haven.VerdictStopped)}, "quorum"},
		"one of three is cut off": {[]change{silent("b", time.Minute, haven.VerdictIsolated)}, "quorum"},
		"one of two is cut off":   {[]change{pair, silent("b", time.Minute, haven.VerdictIsolated)}, ""},
		"a new master stops none": {[]change{newMaster}, ""},
		"a new master arms none":  {[]change{newMaster, stopped}, "take over"},
	} {
		r := &WatchdogRule{
			State: &ledger.State{Hosts: map[haven.HostID]*ledger.Host{}, VMs: map[haven.VMID]*ledger.VM{"vm": {Owner: "a", Desired: ledger.DesiredRunning}}},
			Input: Input{Now: now, Hosts: map[haven.HostID]HostView{}}, MasterSince: now.Add(-time.Hour), Voters: []haven.HostID{"a", "b", "c"},
		}
		for _, id := range r.Voters {
			r.State.Hosts[id] = &ledger.Host{ID: id, Watchdog: haven.Watchdog{Bound: time.Minute}}
			r.Input.Hosts[id] = HostView{Connected: true}
		}
		for _, apply := range c.changes {
			apply(r)
		}
		if got := r.Standby(r.State.Hosts["a"]); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
