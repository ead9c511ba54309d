package failover_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/vmrestart"
)

func withPolicy(id haven.VMID, set func(*haven.Policy)) change {
	return func(c *site) { set(&c.s.VMs[id].Facts.Policy) }
}

func startsAfter(id haven.VMID, first string, ready haven.Readiness) change {
	return withPolicy(id, func(p *haven.Policy) { p.StartAfter = []haven.StartAfter{{VM: first, Ready: ready, TimeoutS: 100}} })
}

// Host b has three VMs. A start takes 5 s, and each of the two other hosts makes two at a time.
func TestPlanTimesFollowTheRestart(t *testing.T) {
	priority := func(id haven.VMID, is haven.Priority) change {
		return withPolicy(id, func(p *haven.Policy) { p.Priority = is })
	}
	oneTarget := viewOf("c", func(v *recovery.HostView) { v.Load.MemoryFreeMiB = 0 })
	closedPort := func(host haven.HostID, vm haven.VMID) change {
		return viewOf(host, func(v *recovery.HostView) {
			v.Trials = []recovery.TrialResult{{VM: vm, Ready: "tcp:80", Failure: "refused"}}
		})
	}
	locked := []client.LockWait{{Host: "b", Place: "/srv", End: client.LockEndLease, Wait: 90000, VMs: []haven.VMID{"b-1"}}}
	for name, tt := range map[string]struct {
		set   change
		locks []client.LockWait
		want  string // the seconds of each VM, or - if it does not restart
	}{
		"all at once":                  {set: allOf(), want: "[5 5 5]"},
		"two at a time on one host":    {set: oneTarget, want: "[5 5 10]"},
		"as many as the cluster takes": {set: func(c *site) { c.cfg.StartsTotal = 1 }, want: "[5 10 15]"},
		"by priority":                  {set: allOf(oneTarget, priority("b-0", haven.PriorityLow)), want: "[10 5 5]"},
		"after another":                {set: startsAfter("b-0", "b-1", "tcp:80"), want: "[10 5 5]"},
		"after a delay":                {set: startsAfter("b-0", "b-1", "delay:7"), want: "[17 5 5]"},
		"after one that runs":          {set: startsAfter("b-0", "a-0", "guest-agent"), want: "[5 5 5]"},
		"after one that is too large":  {set: allOf(startsAfter("b-0", "b-1", ""), func(c *site) { c.s.VMs["b-1"].MemoryMiB = 1 << 20 }), want: "[105 - 5]"},
		"after one that stays off":     {set: allOf(startsAfter("b-0", "b-1", ""), priority("b-1", haven.PriorityOff)), want: "[5 - 5]"},
		"after a port that is closed":  {set: allOf(startsAfter("b-0", "b-1", "tcp:80"), closedPort("b", "b-1")), want: "[105 5 5]"},
		"the same on a survivor":       {set: allOf(startsAfter("b-0", "a-0", "tcp:80"), closedPort("a", "a-0")), want: "[105 5 5]"},
		"after its other port":         {set: allOf(startsAfter("b-0", "b-1", "tcp:81"), closedPort("b", "b-1")), want: "[10 5 5]"},
		"a circle":                     {set: allOf(startsAfter("b-0", "b-1", ""), startsAfter("b-1", "b-0", "")), want: "[5 5 5]"},
		"after one with locked disks":  {set: startsAfter("b-0", "b-1", ""), locks: locked, want: "[100 95 5]"},
	} {
		c := newSite(3, "a", "b", "c")
		c.cfg.Limits.StartsPerHost = 2
		tt.set(c)
		f := c.fail("b")
		f.Locks = tt.locks
		var got []string
		for _, vm := range f.Plan(recovery.Hung).VMs {
			if vm.Runs == nil {
				got = append(got, "-")
			} else {
				got = append(got, fmt.Sprint(vm.Runs.Duration().Seconds()))
			}
		}
		if fmt.Sprint(got) != tt.want {
			t.Errorf("%s: got %v, want %s", name, got, tt.want)
		}
	}
}

func TestForecastLeavesItsInputsAlone(t *testing.T) {
	c := threeHosts(maintenance, leftPaused("b-1"))
	describe := func() string {
		return fmt.Sprintf("%+v %+v %+v %+v", *c.s.Hosts["b"], *c.s.VMs["b-0"], *c.s.VMs["b-1"], c.in.Hosts)
	}
	before := describe()
	if p := c.fail("b").Plan(recovery.Hung); p.VMs[0].To == "" || describe() != before {
		t.Errorf("the plan is %+v, and the inputs changed from\n%s to\n%s", p, before, describe())
	}
}

func TestVMThatIsDownAlreadyCompetesForRoom(t *testing.T) {
	for hold, want := range map[string]haven.Tri{"": haven.No, haven.HoldOutdated: haven.Yes} {
		c := newSite(1, "a", "b", "c")
		c.s.VMs["b-0"].MemoryMiB = 4096
		viewOf("c", func(v *recovery.HostView) { v.Load.MemoryFreeMiB = 0 })(c)
		c.s.Hosts["gone"] = &ledger.Host{ID: "gone", Boot: "boot", Proof: &haven.Proof{Boot: "boot"}}
		c.s.VMs["down"] = &ledger.VM{
			ID: "down", Name: "down", Owner: "gone", Phase: ledger.PhaseFreed, Freed: &ledger.Freed{By: ledger.FreedByProof, Host: "gone"},
			Desired: ledger.DesiredRunning, MemoryMiB: 5000, Hold: haven.Hold{Reason: hold},
		}
		if vm := c.fail("b").Plan(recovery.Hung).VMs[0]; vm.Recovers != want {
			t.Errorf("beside a VM with the hold %q: got %+v, want %s", hold, vm, want)
		}
	}
}

func TestForecastDoesNotWaitForAHostThatHasRebootedWithoutItsAgent(t *testing.T) {
	c := newSite(1, "a", "b", "c")
	c.s.Hosts["d"] = &ledger.Host{ID: "d", Boot: "boot", Proof: &haven.Proof{Kind: haven.ProofReboot, Boot: "boot"}}
	if vm := c.fail("b").Plan(recovery.Hung).VMs[0]; vm.To == "" {
		t.Errorf("got %+v", vm)
	}
}

func TestMigrationBetweenSurvivorsKeepsItsRoom(t *testing.T) {
	c := newSite(1, "a", "b", "c")
	c.s.VMs["b-0"].MemoryMiB, c.s.VMs["c-0"].MemoryMiB = 4096, 4096
	viewOf("c", func(v *recovery.HostView) { v.Load.MemoryFreeMiB = 0 })(c)
	c.s.VMs["c-0"].Migration = &ledger.Migration{From: "c", To: "a"}
	if vm := c.fail("b").Plan(recovery.Hung).VMs[0]; vm.Recovers != haven.No || vm.Hold != haven.HoldCapacity {
		t.Errorf("got %+v", vm)
	}
}

// Both VMs fit if b-0 goes to c. But it prefers a, and starts first.
func TestStatusAndCapacityFollowTheStartOrder(t *testing.T) {
	c := threeHosts(
		withPolicy("b-0", func(p *haven.Policy) { p.PreferredHosts = []haven.HostID{"a"} }),
		withPolicy("b-1", func(p *haven.Policy) { p.AllowedHosts = []haven.HostID{"a", "b"} }),
		startsAfter("b-1", "b-0", ""),
	)
	c.s.VMs["b-0"].MemoryMiB, c.s.VMs["b-1"].MemoryMiB = 4096, 4096
	o := recovery.NewPlanningInput(c.s, c.in, c.cfg)
	if len(o.Unplaced()) > 0 || !slices.Equal(o.Contested(), []haven.HostID{"b"}) {
		t.Fatalf("the planner alone leaves out %v; contested are %v", o.Unplaced(), o.Contested())
	}
	left, err := recovery.NewPredictor(c.s, c.in, c.cfg, c.f).Forecaster(o, []haven.HostID{"b"}).Unplaced()
	if err != nil || len(left) != 1 || left[0].VM != "b-1" || left[0].Hold != haven.HoldCapacity {
		t.Fatalf("the forecast leaves out %v, %v", left, err)
	}
	for failures := 1; failures <= 2; failures++ {
		v := failover.Capacity(o, map[haven.HostID][]vmrestart.Placement{"b": left}, client.Capacity{}, failures)
		if v.Survives != haven.No || v.Survived != 0 {
			t.Errorf("for %d failures, the capacity is %+v", failures, v)
		}
	}
	if p := c.fail("b").Plan(recovery.Hung); p.Outcome != client.OutcomePartial || p.VMs[1].Hold != haven.HoldCapacity {
		t.Errorf("the plan is %+v", p)
	}
}

func TestAllForecastsGiveOneAnswer(t *testing.T) {
	const recovers, blocked, unknown = client.OutcomeRecovers, client.OutcomeBlocked, client.OutcomeUnknown
	flaps := withHostFacts("c", func(h *recovery.HostFacts) { h.Flaps, h.Votes = true, false })
	for name, tt := range map[string]struct {
		set             change
		hang, powerLoss client.Outcome
		cause           string
	}{
		"all is well":       {allOf(), recovers, recovers, "would restart in about"},
		"action none":       {func(c *site) { c.cfg.Action = haven.ActionNone }, blocked, recovers, "would stay down"},
		"disarmed":          {disarm, blocked, blocked, "disarmed"},
		"an unstable voter": {flaps, unknown, unknown, "c: its heartbeats keep dropping out"},
		"another file":      {onB(func(h *failover.Host) { h.ConfigDiffers = true }), unknown, unknown, "the configuration differs"},
		"Ceph needs it":     {onB(func(h *failover.Host) { h.Ceph = cephhost.Answer{State: cephhost.Needed} }), unknown, unknown, "not certain"},
		"an unlisted host":  {withReport(func(f *failover.Facts) { f.Unconfigured = []haven.HostID{"old"} }), blocked, blocked, "would stay down"},
	} {
		c := threeHosts(tt.set)
		f := c.fail("b")
		f.AddFaults(c.facts())
		var vms []client.VM
		for _, id := range []haven.VMID{"b-0", "b-1"} {
			vms = append(vms, client.VM{VM: id, Name: string(id), Protected: true, Desired: string(ledger.DesiredRunning)})
		}
		whatIf := f.WhatIf(vms, func(haven.VMID) string { return "" }, "")
		for i, want := range []client.Outcome{tt.hang, tt.powerLoss} {
			cause := recovery.Causes()[i]
			plan, walk := f.Plan(cause), f.Drill(cause, nil)
			summary.DescribeWalk(&client.Drill{Host: "b"}, &walk)
			if plan.Outcome != want || walk.Outcome != want || whatIf.Cases[i].Outcome != want {
				t.Errorf("%s, %s: the plan says %s, the drill %s and the what-if %s; want %s", name, cause, plan.Outcome, walk.Outcome, whatIf.Cases[i].Outcome, want)
			}
			if plan.Summary != walk.Summary || !strings.HasPrefix(plan.Summary, summary.IfClause("b", string(cause))) {
				t.Errorf("%s, %s: the plan says %q, and the drill %q", name, cause, plan.Summary, walk.Summary)
			}
			if want == recovers && walk.Total != whatIf.Cases[i].Total {
				t.Errorf("%s, %s: the drill takes %d ms, and the what-if %d", name, cause, walk.Total, whatIf.Cases[i].Total)
			}
		}
		r, wantStatus := c.assess(), map[client.Outcome]haven.Tri{recovers: haven.Yes, blocked: haven.No, unknown: haven.Unknown}[tt.hang]
		if r.Hosts[1].Hang.Recovers != wantStatus || (r.State == client.ReadinessReady) != (tt.hang == recovers) {
			t.Errorf("%s: the status is %+v, want %s", name, r, wantStatus)
		}
		if got := f.Plan(recovery.Hung).Summary; !strings.Contains(got, tt.cause) {
			t.Errorf("%s: the plan says %q, want %q in it", name, got, tt.cause)
		}
	}
}

func TestDrillShowsThePlanStepByStep(t *testing.T) {
	f := threeHosts().fail("a")
	f.Election = time.Second
	f.Locks = []client.LockWait{{Host: "a", Place: "/srv", End: client.LockEndLease, Wait: 90000, VMs: []haven.VMID{"a-0"}}}
	w := f.Drill(recovery.Hung, []client.DrillVM{})
	want := []string{"heartbeats have stopped", "a new master", "failure detected", "powered it off", "locks on /srv end", "incident closed: 2 VMs"}
	for _, text := range want {
		if !slices.ContainsFunc(w.Steps, func(s client.DrillStep) bool { return strings.Contains(s.What, text) }) {
			t.Errorf("no step has %q: %+v", text, w.Steps)
		}
	}
	var sum client.Millis
	for _, s := range w.Steps {
		sum += s.Took
	}
	if sum != w.Total || w.Total != w.VMs[0].Runs || !strings.Contains(w.Slowest, "locks") {
		t.Errorf("the steps take %d ms in all: %+v", sum, w)
	}

	guests := []client.DrillVM{{Name: "guest", RecoveredBy: haven.ManagerNova}}
	w = threeHosts(wrongPassword("b")).fail("b").Drill(recovery.Hung, guests)
	if len(w.Steps) != 1 || len(w.Held) != 1 || !strings.Contains(w.Held[0], "refuses the user name") || w.VMs[2].RecoveredBy != "" {
		t.Errorf("without a proof: %+v", w)
	}
}

func TestCapacityNamesAFailureThatRoomDoesNotDecide(t *testing.T) {
	fits := client.Capacity{Survives: haven.Yes}
	if got := failover.CapacityCaveat(fits, assess()); got != "" {
		t.Errorf("all is well, but got %q", got)
	}
	if got := failover.CapacityCaveat(fits, assess(wrongPassword("b"))); !strings.Contains(got, "if b hung now, VMs would stay down") {
		t.Errorf("b cannot be fenced, but got %q", got)
	}
}
