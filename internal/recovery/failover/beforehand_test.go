package failover_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

func viewOf(id haven.HostID, set func(*recovery.HostView)) change {
	return func(c *site) {
		v := c.in.Hosts[id]
		set(&v)
		c.in.Hosts[id] = v
	}
}

// warning returns the text of the warning with this cause, or "". The cluster must be ready all the same.
func warning(t *testing.T, c *site, cause client.Cause) string {
	t.Helper()
	r := c.assess()
	if r.State != client.ReadinessReady {
		t.Errorf("the cluster is not ready: %s", r.Summary)
	}
	i := slices.IndexFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == cause })
	if i < 0 {
		return ""
	}
	return r.Problems[i].Text()
}

func matches(got, want string) bool {
	return strings.Contains(got, want) && (got == "") == (want == "")
}

// A VM of 12 GiB fails on b. It prefers a, whose own programs use some of its 16 GiB.
func TestMemoryOfAHostsOwnProgramsIsNotFree(t *testing.T) {
	uses := func(now, lasting uint64) change {
		return viewOf("a", func(v *recovery.HostView) { v.Usage = &usage.Report{HostMiB: now, LastingHostMiB: lasting} })
	}
	percent := func(n uint64) change { return func(c *site) { c.cfg.MemoryPercent = n } }
	cIsFull := viewOf("c", func(v *recovery.HostView) { v.Load.MemoryFreeMiB = 0 })
	const osds = "a: programs other than VMs use 12.0 GiB of memory, but 0.5 GiB are reserved"
	for name, tt := range map[string]struct {
		set     change
		to      haven.HostID
		short   bool
		warning string
	}{
		"not measured":               {set: allOf(), to: "a"},
		"an ordinary host":           {set: uses(1500, 1500), to: "a"},
		"OSDs":                       {set: uses(12288, 12288), to: "c", warning: osds},
		"a backup job":               {set: uses(12288, 1500), to: "c"},
		"no other host has room":     {set: allOf(uses(12288, 12288), cIsFull), to: "a", short: true, warning: osds},
		"overcommitted on purpose":   {set: allOf(uses(8192, 1500), percent(200)), to: "a"},
		"too much even so":           {set: allOf(uses(12288, 12288), percent(200)), to: "c", warning: osds},
		"withheld by the percentage": {set: allOf(uses(3000, 3000), percent(85)), to: "a"},
		"a reserve that fits":        {set: allOf(uses(3000, 3000), func(c *site) { c.cfg.ReserveMiB = 3072 }), to: "a"},
	} {
		c := newSite(1, "a", "b", "c")
		c.cfg.ReserveMiB = 512
		for _, id := range c.ids {
			viewOf(id, func(v *recovery.HostView) { v.Load.MemoryFreeMiB = 15872 })(c)
		}
		c.s.VMs["b-0"].MemoryMiB = 12288
		c.s.VMs["b-0"].Facts.Policy.PreferredHosts = []haven.HostID{"a"}
		tt.set(c)
		vm := c.fail("b").Plan(recovery.Hung).VMs[0]
		if vm.To != tt.to || strings.Contains(vm.Why, "too few") != tt.short {
			t.Errorf("%s: it goes to %q: %s", name, vm.To, vm.Why)
		}
		if got := warning(t, c, client.CauseSmallReserve); !matches(got, tt.warning) {
			t.Errorf("%s: the warning is %q, want %q", name, got, tt.warning)
		}
	}
}

func TestHeadroomLeavesOutTheHostsOwnPrograms(t *testing.T) {
	c := threeHosts()
	before := recovery.PrepareHeadroom(c.s, c.in, c.cfg).FreeMiB()
	viewOf("a", func(v *recovery.HostView) { v.Usage = &usage.Report{HostMiB: 4096} })(c)
	if got := recovery.PrepareHeadroom(c.s, c.in, c.cfg).FreeMiB(); got != before-4096 {
		t.Errorf("%d MiB are free, and %d without those programs", got, before)
	}
}

// b-1 starts after the port of b-0, which prefers a. Only a and b have an address in the guests' network.
func TestFailingStartConditionWarnsAndDelaysThePlan(t *testing.T) {
	tried := func(r recovery.TrialResult) change {
		r.VM, r.Ready = "b-0", "tcp:5432"
		return viewOfB(func(v *recovery.HostView) { v.Trials = []recovery.TrialResult{r} })
	}
	fails := tried(recovery.TrialResult{Failure: "its IP address is unknown"})
	passes := tried(recovery.TrialResult{Subnet: netip.MustParsePrefix("10.80.0.0/24")})
	const notOnC = "b-1 would wait 5 min for b-0 (tcp:5432) on c: the test needs an address in 10.80.0.0/24"
	for name, tt := range map[string]struct {
		set     change
		waits   bool
		warning string
	}{
		"not tried yet":           {set: allOf()},
		"it fails":                {fails, true, "b-1 would wait 5 min for b-0 (tcp:5432), because that test fails: its IP address is unknown"},
		"the rule is gone":        {set: allOf(fails, withPolicy("b-1", func(p *haven.Policy) { p.StartAfter = nil }))},
		"nothing would restart":   {set: allOf(fails, withPolicy("b-1", func(p *haven.Policy) { p.Priority = haven.PriorityOff }))},
		"it passes on the target": {passes, false, notOnC},
		"it fails on the target":  {allOf(passes, withPolicy("b-0", func(p *haven.Policy) { p.PreferredHosts = []haven.HostID{"c"} })), true, notOnC},
		"that host is ruled out":  {set: allOf(passes, withPolicy("b-0", func(p *haven.Policy) { p.AllowedHosts = []haven.HostID{"a", "b"} }))},
	} {
		c := threeHosts()
		for id, address := range map[haven.HostID]string{"a": "10.80.0.1", "b": "10.80.0.2", "c": "10.77.0.3"} {
			viewOf(id, func(v *recovery.HostView) { v.Addresses = []netip.Addr{netip.MustParseAddr(address)} })(c)
		}
		c.s.VMs["b-0"].Facts.Policy.PreferredHosts = []haven.HostID{"a"}
		c.s.VMs["b-1"].Facts.Policy.StartAfter = []haven.StartAfter{{VM: "b-0", Ready: "tcp:5432", TimeoutS: 300}}
		want := []recovery.Condition{{VM: "b-0", Ready: "tcp:5432"}}
		if got := recovery.ConditionsToTry(c.s); len(got) != 1 || !slices.Equal(got["b"], want) {
			t.Fatalf("the hosts are to try %v", got)
		}
		tt.set(c)
		plan := c.fail("b").Plan(recovery.Hung)
		noted := strings.Contains(strings.Join(plan.VMs[1].Notes, " "), "it would wait 5 min for b-0")
		if (plan.All.Duration() > 5*time.Minute) != tt.waits || noted != tt.waits {
			t.Errorf("%s: all run after %s; the notes are %q", name, plan.All.Duration(), plan.VMs[1].Notes)
		}
		if got := warning(t, c, client.CauseStartCondition); !matches(got, tt.warning) {
			t.Errorf("%s: the warning is %q, want %q", name, got, tt.warning)
		}
	}
}

func TestOversizedDefinitionFailsTheCheck(t *testing.T) {
	_, tooLarge := new(ledger.Packer).Pack(make([]byte, 1_300_000))
	c := threeHosts()
	c.report = append(c.report, func(f *failover.Facts) {
		for _, name := range []string{"web10", "web2"} {
			problem := recovery.ProtectProblem{Name: name, Why: tooLarge.Error(), TooLarge: true}
			f.Hosts[0].Health.ProtectProblems = append(f.Hosts[0].Health.ProtectProblems, problem)
		}
	})
	r := c.assess()
	if r.State == client.ReadinessReady || len(r.Problems) == 0 {
		t.Fatalf("the check passes: %s", r.Summary)
	}
	const want = "web2, web10 would not be restarted: the definition is too large: it has 1300000 bytes, and the limit is 1048576"
	if got := r.Problems[0].Text(); !strings.Contains(got, want) || !strings.Contains(r.Problems[0].Fix, "virsh edit") {
		t.Errorf("the problem is %q", got)
	}
}
