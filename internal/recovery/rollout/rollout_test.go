package rollout

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// site is three healthy, empty hosts, of which c is the master.
type site struct {
	t *testing.T
	*ledger.State
	f *Facts
}

func newSite(t *testing.T) site {
	s := site{t, ledger.New("c"), &Facts{MasterFor: time.Hour}}
	s.Level = ledger.MinLevel
	s.f.Input = recovery.Input{Now: time.Unix(1e9, 0), Self: "c", Hosts: map[haven.HostID]recovery.HostView{}}
	s.f.Quorum = recovery.Facts{Voters: []haven.HostID{"a", "b", "c"}, Hosts: map[haven.HostID]recovery.HostFacts{}}
	for _, id := range s.f.Quorum.Voters {
		s.Hosts[id] = &ledger.Host{ID: id, Boot: "1", Level: s.Level}
		s.f.Hosts[id] = recovery.HostView{Connected: true, Verdict: haven.VerdictHealthy, RawInventory: haven.Inventory{Complete: true}}
		s.f.Quorum.Hosts[id] = recovery.HostFacts{Votes: true}
	}
	return s
}

func (s site) apply(c ledger.Command) {
	s.t.Helper()
	for range 2 { // A command may be in the log twice.
		if err := s.Apply(c, ledger.Position{}); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s site) control(do Control) {
	s.t.Helper()
	c, err := do(s.State, s.f, "op")
	if err != nil {
		s.t.Fatal(err)
	}
	s.apply(c)
}

// rollingAt returns a site whose roll of a has reached a step.
func rollingAt(t *testing.T, step ledger.RollStep) site {
	s := newSite(t)
	s.apply(ledger.BeginRoll{
		ID: "r", By: "op", At: s.f.Now, Hosts: []haven.HostID{"a"}, Run: []string{"/patch"}, Reboot: true, RunTimeout: time.Hour, BootTimeout: time.Hour,
	})
	for s.Rollout.Step != step {
		s.apply(roll{s.Rollout, s.State, s.f, s.Hosts["a"]}.nextStep().Command)
	}
	return s
}

func TestRollWaitsAndPauses(t *testing.T) {
	noVote := func(s site) { delete(s.f.Quorum.Hosts, "b") }
	guest := func(s site) {
		v := s.f.Hosts["a"]
		v.RawInventory.VMs = []haven.VMInfo{{ID: "1", Name: "scratch", State: haven.VMRunning}}
		s.f.Hosts["a"] = v
	}
	badBMC := func(s site) {
		s.f.Problems = []client.ReadinessProblem{{Cause: client.CauseFenceDevice, Level: client.LevelBlocking, Hosts: []haven.HostID{"a"}, Detail: "bad BMC"}}
	}
	for _, c := range []struct {
		step   ledger.RollStep
		change func(site)
		want   string
	}{
		{ledger.RollPrepare, noVote, "no majority"},
		{ledger.RollDrain, noVote, "no majority"},
		{ledger.RollReboot, noVote, "no majority"},
		{ledger.RollPrepare, guest, "scratch cannot migrate"},
		{ledger.RollDrain, guest, "scratch is still on it"},
		{ledger.RollRun, guest, "scratch is still on it"},
		{ledger.RollReboot, guest, "scratch is still on it"},
		{ledger.RollReboot, func(s site) { s.f.Hosts["a"] = recovery.HostView{Connected: true} }, "libvirt to list its VMs"},
		{ledger.RollPrepare, badBMC, "bad BMC"},
		{ledger.RollReady, badBMC, "bad BMC"},
		{ledger.RollReturn, badBMC, "bad BMC"},
		{ledger.RollRun, func(s site) { s.Hosts["a"].Boot = "2" }, "unknown result"},
		{ledger.RollReboot, func(s site) { s.Disarm = &ledger.Disarm{By: "op"} }, "disarmed"},
		{ledger.RollReboot, func(s site) { s.Incidents["i"] = &ledger.Incident{ID: "i", Host: "b"} }, "b has an incident"},
	} {
		s := rollingAt(t, c.step)
		c.change(s)
		if d := StepRoll(s.State, s.f); d.Action != Nothing {
			t.Errorf("%s, %s: %+v", c.step, c.want, d)
		}
		s.f.Now = s.f.Now.Add(time.Hour)
		if s.apply(StepRoll(s.State, s.f).Command); s.Rollout.State != ledger.RollPaused || !strings.Contains(s.Rollout.Why, c.want) {
			t.Errorf("%s: got %+v, want a pause with %q", c.step, s.Rollout.RollProgress, c.want)
		}
	}
}

func TestRebootWaitsForACurrentAndCompleteInventory(t *testing.T) {
	listed := haven.Inventory{Complete: true}
	for name, c := range map[string]struct {
		step ledger.RollStep
		role haven.Role
		view recovery.HostView
		want Action
	}{
		"libvirt restarts":       {step: ledger.RollReboot, view: recovery.HostView{Connected: true}, want: Nothing},
		"the agent restarts":     {step: ledger.RollReboot, view: recovery.HostView{RawInventory: listed}, want: Nothing},
		"both are back":          {step: ledger.RollReboot, view: recovery.HostView{Connected: true, RawInventory: listed}, want: Reboot},
		"a witness":              {step: ledger.RollReboot, role: haven.RoleWitness, view: recovery.HostView{Connected: true}, want: Reboot},
		"the program still runs": {step: ledger.RollRun, view: recovery.HostView{Connected: true}, want: RunJob},
	} {
		s := rollingAt(t, c.step)
		s.Hosts["a"].Role = c.role
		s.f.Hosts["a"] = c.view
		if d := StepRoll(s.State, s.f); d.Action != c.want || d.Command != nil {
			t.Errorf("%s: got %+v, want action %d", name, d, c.want)
		}
	}
}

func TestSlowProgramIsNotStartedAgain(t *testing.T) {
	s := rollingAt(t, ledger.RollRun)
	first := StepRoll(s.State, s.f)
	s.f.Now = s.f.Now.Add(time.Hour)
	s.apply(StepRoll(s.State, s.f).Command)
	s.control(Resume)
	if d := StepRoll(s.State, s.f); d.Action != RunJob || d.Unit != first.Unit {
		t.Errorf("got %+v after %+v", d, first)
	}
}

func TestIncidentEndsDrain(t *testing.T) {
	for _, failed := range []haven.HostID{"a", "b"} {
		s := rollingAt(t, ledger.RollDrain)
		s.Incidents["i"] = &ledger.Incident{ID: "i", Host: failed}
		if s.apply(StepRoll(s.State, s.f).Command); s.Rollout.State != ledger.RollPaused || s.Hosts["a"].Maintenance != nil {
			t.Errorf("%s failed: %+v, %+v", failed, s.Rollout.RollProgress, s.Hosts["a"].Maintenance)
		}
	}
}

func TestStepDoesNotOverwritePause(t *testing.T) {
	s := rollingAt(t, ledger.RollDrain)
	late := StepRoll(s.State, s.f).Command
	s.control(Pause)
	if s.Apply(late, ledger.Position{}) == nil {
		t.Errorf("the roll is %s", s.Rollout.State)
	}
}

func TestLevelWaitsForConfirmationOnlyAfterUpgrade(t *testing.T) {
	for added, want := range []bool{false, true} {
		s := rollingAt(t, ledger.RollReturn)
		for _, h := range s.Hosts {
			h.Level += added
		}
		s.apply(StepRoll(s.State, s.f).Command)
		if v := ViewRoll(s.State, s.Rollout, ""); v.State != "done" || v.Confirm != want || s.Rollout.HoldsLevel != want {
			t.Fatalf("upgraded: %t; got %+v", want, v)
		}
		if want {
			if s.control(Confirm); s.Rollout.HoldsLevel {
				t.Error("the level is still held")
			}
		}
	}
}

func TestRestoreEndsPlannedWork(t *testing.T) {
	s := rollingAt(t, ledger.RollReboot)
	s.apply(ledger.BeginShutdown{By: "op", At: s.f.Now})
	s.apply(ledger.Found{Cluster: "c", Generation: 2, By: "op"})
	if s.HasPlannedWork() || s.Hosts["b"].Maintenance != nil || s.Hosts["a"].Maintenance == nil {
		t.Errorf("roll %+v, shutdown %+v", s.Rollout, s.Shutdown)
	}
}

func TestNoPowerOffAfterPowerHasReturned(t *testing.T) {
	for _, outage := range []time.Duration{time.Hour, -time.Hour} { // A clock may have been reset.
		s := newSite(t)
		s.apply(ledger.BeginShutdown{By: "op", At: s.f.Now, StartWait: time.Minute})
		s.apply(StepShutdown(s.State, s.f).Command)
		if d := StepShutdown(s.State, s.f); d.Action != PowerOff || len(d.Boots) != 3 {
			t.Fatalf("got %+v", d)
		}
		s.f.Now, s.f.MasterFor = s.f.Now.Add(outage), time.Second
		if d := StepShutdown(s.State, s.f); d.Action != Nothing {
			t.Errorf("before any host has registered: %+v", d)
		}
		s.Hosts["a"].Boot, s.f.MasterFor = "2", time.Minute
		if d := StepShutdown(s.State, s.f); d.Action != Nothing || d.Command == nil {
			t.Errorf("after a host has registered: %+v", d)
		}
	}
}

func TestDoneNoticeNamesSkipOnLastHost(t *testing.T) {
	s := rollingAt(t, ledger.RollReady)
	s.control(Pause)
	s.control(Skip)
	if n := StepRoll(s.State, s.f).Notice; n == nil || !n.Alarm || !strings.HasSuffix(n.Text, "steps were skipped on a") {
		t.Errorf("got %+v", n)
	}
}

func TestNewBootJoinsShutdownUnlessPowerHasReturned(t *testing.T) {
	for name, c := range map[string]struct {
		change func(site)
		joins  bool
	}{
		"the others are still up": {func(site) {}, true},
		"the others are gone":     {func(s site) { s.f.Hosts = map[haven.HostID]recovery.HostView{"c": s.f.Hosts["c"]} }, false},
		"much later":              {func(s site) { s.f.Now = s.f.Now.Add(time.Hour) }, false},
		"a witness":               {func(s site) { s.Hosts["c"].Role = haven.RoleWitness }, false},
	} {
		s := newSite(t)
		s.apply(ledger.BeginShutdown{By: "op", At: s.f.Now})
		s.Hosts["c"].Boot = "2"
		c.change(s)
		s.apply(StepShutdown(s.State, s.f).Command)
		if joined := s.Shutdown.Boots["c"] == "2"; joined != c.joins {
			t.Errorf("%s: joined: %t", name, joined)
		}
	}
}

func TestShutdownWaitsForBootingHostOnlyUntilTimeout(t *testing.T) {
	s := newSite(t)
	s.apply(ledger.BeginShutdown{By: "op", At: s.f.Now, GuestTimeout: time.Minute})
	for _, power := range []haven.Tri{haven.No, haven.Unknown, haven.Yes} {
		s.f.Hosts["a"] = recovery.HostView{Evidence: []haven.Evidence{{Kind: haven.EvidencePower, Value: power}}}
		if d := StepShutdown(s.State, s.f); (d.Command == nil) != (power == haven.Yes) {
			t.Errorf("power %s: %+v", power, d)
		}
	}
	s.f.Now = s.f.Now.Add(time.Minute + forceTakes)
	if d := StepShutdown(s.State, s.f); d.Command == nil {
		t.Errorf("after the timeout: %+v", d)
	}
}

func TestStartWaitBeginsWithTheFirstHostThatIsBack(t *testing.T) {
	s := newSite(t)
	s.apply(ledger.BeginShutdown{By: "op", At: s.f.Now, GuestTimeout: time.Minute, StartWait: 5 * time.Minute})
	now := s.f.Now.Add(time.Hour)
	s.Shutdown.Phase, s.Shutdown.Since, s.Hosts["a"].Boot = ledger.ShutdownStarting, now, "new"
	for back, want := range map[time.Duration]time.Duration{0: 5 * time.Minute, 2 * time.Minute: 3 * time.Minute, 10 * time.Minute: MinStartWait} {
		s.Hosts["a"].RebootedAt = now.Add(-back)
		if got := StartsBy(s.State, now, time.Hour).Sub(now); got != want {
			t.Errorf("back for %s: the VMs wait %s, want %s", back, got, want)
		}
	}
}

func TestLastingWeaknessStopsNoRoll(t *testing.T) {
	for _, cause := range []client.Cause{client.CausePowerLoss, client.CauseStartGuard, client.CausePlatformCapacity} {
		problems := []client.ReadinessProblem{{Cause: cause, Level: client.LevelBlocking, Hosts: []haven.HostID{"a"}, Detail: "a weakness"}}
		for _, step := range []ledger.RollStep{ledger.RollPrepare, ledger.RollReady, ledger.RollReturn} {
			s := rollingAt(t, step)
			s.f.Problems = problems
			if d := StepRoll(s.State, s.f); d.Command == nil || d.Waiting != "" {
				t.Errorf("%s at %s: %+v", cause, step, d)
			}
		}
		s := newSite(t)
		s.f.Problems = problems
		refused := Problems(s.State, s.f, ledger.RollSpec{Hosts: []haven.HostID{"a"}})
		if plan, _ := PlanHost(s.State, s.f, "a", nil); len(refused) > 0 || !slices.Contains(plan.Risks, "a weakness") {
			t.Errorf("%s: a new roll is refused for %q, and has the risks %q", cause, refused, plan.Risks)
		}
	}
}

func TestHookThatAPatchBrokeKeepsTheHostOutOfService(t *testing.T) {
	s := rollingAt(t, ledger.RollReady)
	s.Level = ledger.PulledPlugLevel
	s.f.Problems = []client.ReadinessProblem{{Cause: client.CauseStartGuard, Level: client.LevelBlocking, Hosts: []haven.HostID{"a"}, Detail: "no hook"}}
	if d := StepRoll(s.State, s.f); !strings.Contains(d.Waiting, "no hook") {
		t.Errorf("got %+v", d)
	}
}
