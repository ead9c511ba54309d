package rollout

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestInterruptedRollSaysWhatHappenedToItsHost(t *testing.T) {
	nothing := func(site) {}
	rebooted := func(s site) { s.Hosts["a"].Boot = "2" }
	failed := func(s site) { s.Rollout.JobFailed = true }
	halfDrained := func(s site) {
		for id, owner := range map[haven.VMID]haven.HostID{"1": "a", "2": "b", "3": "c"} {
			s.VMs[id] = &ledger.VM{ID: id, Owner: owner, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
			if owner != "a" {
				s.VMs[id].ReturnTo = &ledger.Departure{Host: "a"}
			}
		}
	}
	for _, c := range []struct {
		step      ledger.RollStep
		interrupt Control
		then      func(site)
		want      string
	}{
		{ledger.RollPrepare, Cancel, nothing, "cancelled before its drain"},
		{ledger.RollDrain, Pause, halfDrained, "paused during its drain; 1 VM still on it; 2 VMs not back yet"},
		{ledger.RollDrain, Cancel, halfDrained, "cancelled during its drain; 2 VMs not back yet"},
		{ledger.RollDrain, Cancel, nothing, "cancelled during its drain"},
		{ledger.RollRun, Pause, failed, "paused at its program; that program did not report success"},
		{ledger.RollReboot, Pause, nothing, "paused at its reboot; Haven has not seen it boot again"},
		{ledger.RollReboot, Cancel, rebooted, "cancelled at its reboot; it has rebooted"},
		{ledger.RollReboot, Cancel, func(s site) { delete(s.Hosts, "a") }, "cancelled at its reboot; it was removed"},
		{ledger.RollReturn, Pause, nothing, "paused after its update"},
	} {
		s := rollingAt(t, c.step)
		s.Rollout.Hosts = append(s.Rollout.Hosts, "b")
		if running := ViewRoll(s.State, s.Rollout, "").Hosts[0]; running.StateText != "" {
			t.Errorf("while the roll runs: %+v", running)
		}
		s.control(c.interrupt)
		c.then(s)
		v := ViewRoll(s.State, s.Rollout, "")
		if got := v.Hosts[0]; got.StateText != c.want || got.State != string(c.step) {
			t.Errorf("got %+v, want %q", got, c.want)
		}
		if next := v.Hosts[1]; (next.StateText == "not started") != (v.State == "cancelled") {
			t.Errorf("the next host of a %s roll: %+v", v.State, next)
		}
	}
}

func TestPlanCountsTheMigrationsBack(t *testing.T) {
	const targets = " Haven chooses each target when that migration begins."
	hosts := []client.RollHost{{Moves: []client.RollMove{{Note: "is shut down"}}}, {Moves: []client.RollMove{{To: "a"}, {To: "c"}}}}
	for want, got := range map[string]string{
		"The plan has 4 migrations: 2 away and 2 back." + targets:          DescribeMigrations(hosts, true),
		"The plan has at least 4 migrations: 2 away and 2 back." + targets: DescribeMigrations(hosts, false),
		"": DescribeMigrations(hosts[:1], true),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
