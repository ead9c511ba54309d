package vmrestart

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/race"
)

// balanceOf returns idle hosts a, b, … of one size with 10 CPUs, and on them VMs a1, a2, … of the given sizes.
func balanceOf(size uint64, hosts ...[]uint64) (c Balance) {
	for h, vms := range hosts {
		host := BalanceHost{ID: haven.HostID(rune('a' + h)), FreeMiB: size, CPUs: 10, Running: len(vms), Measured: true, SpareMiB: 1000}
		for i, mib := range vms {
			host.FreeMiB -= mib
			c.VMs = append(c.VMs, BalanceVM{ID: haven.VMID(fmt.Sprint(host.ID, i+1)), Last: host.ID, MemoryMiB: mib})
		}
		c.Hosts = append(c.Hosts, host)
	}
	return c
}

// fragmented has room for a1 only once b1 and c1 share a host.
func fragmented() Balance { return balanceOf(16, []uint64{14}, []uint64{3}, []uint64{4}) }

func roomy() Balance { return balanceOf(100, []uint64{1, 2, 8}, []uint64{4}, []uint64{5}) }

func overloaded() Balance {
	c := roomy()
	c.Hosts[0].MilliCPU, c.Hosts[0].CPUPressure = 9500, true
	c.VMs[0].MilliCPU, c.VMs[1].MilliCPU, c.VMs[2].MilliCPU = 500, 3000, 6000
	return c
}

func inGroup(g PlanGroup, vms ...int) func(*Balance) {
	return func(c *Balance) {
		for _, v := range vms {
			c.VMs[v].Groups = []PlanGroup{g}
		}
	}
}

func TestRebalance(t *testing.T) {
	same := func(*Balance) {}
	for _, tc := range []struct {
		name   string
		base   func() Balance
		change func(*Balance)
		want   string // the start of the moves and the remaining problems
	}{
		{"empty", func() Balance { return Balance{} }, same, "[]"},
		{"fine", roomy, same, "[]"},
		{"fragmented", fragmented, same, "b1>c (if a failed, a1 would find no host) []"},
		{"fixed VM", fragmented, func(c *Balance) { c.VMs[1].Fixed = true }, "c1>b"},
		{"target lacks a network", fragmented, func(c *Balance) { c.VMs[1].NoTarget = map[haven.HostID]string{"c": "no link"} }, "c1>b"},
		{"unstable target", fragmented, func(c *Balance) { c.Hosts[2].LastResort = true }, "c1>b"},
		{"the target needs its memory itself", fragmented, func(c *Balance) { c.Hosts[2].HostExcessMiB = 10 }, "c1>b"},
		{"busy target", fragmented, func(c *Balance) { c.Hosts[2].MilliCPU = 8000 }, "c1>b"},
		{"failover before load", fragmented, func(c *Balance) { c.Hosts[1].MilliCPU, c.Hosts[2].MilliCPU = 8000, 8000 }, "b1>c"},
		{"failover before a preferred rule", fragmented, inGroup(PlanGroup{Name: "g", Apart: true}, 1, 2), "b1>c (if a failed, a1 would find no host) [VMs of anti-affinity group g share c]"},
		{"a strict rule is kept", fragmented, inGroup(PlanGroup{Apart: true, Strict: true}, 1, 2), "[if a failed"},
		{"a tied VM does not hide the others", fragmented, func(c *Balance) {
			c.VMs = append(c.VMs, BalanceVM{ID: "gpu", Last: "a", Allowed: []haven.HostID{"a"}, AllowedWhy: "a device"})
		}, "b1>c (if a failed, a1 would find no host) [if a failed, gpu would find no host]"},
		{"too full", func() Balance { return balanceOf(16, []uint64{10}, []uint64{10}) }, same, "[if a failed, a1 would find no host: the other hosts have too little"},
		{"apart", roomy, inGroup(PlanGroup{Name: "g", Apart: true, Strict: true}, 1, 2), "a2>b (VMs of anti-affinity group g share a) []"},
		{"together", roomy, inGroup(PlanGroup{Name: "g"}, 0, 1, 4), "c1>a (the VMs of affinity group g are on different hosts) []"},
		{"allowed", roomy, func(c *Balance) { c.VMs[0].Allowed = []haven.HostID{"c"} }, "a1>c (a1 is not on one of its allowed hosts) []"},
		{"preferred", roomy, func(c *Balance) { c.VMs[0].Preferred = []haven.HostID{"c"} }, "a1>c"},
		{"no failback", roomy, func(c *Balance) { c.VMs[0].Preferred, c.VMs[0].NoFailback = []haven.HostID{"c"}, true }, "[]"},
		{"the cheapest that suffices", overloaded, same, "a2>b (a uses 95 % of its CPUs) []"},
		{"a peak", overloaded, func(c *Balance) { c.Hosts[0].CPUPressure = false }, "[]"},
		{"moved recently", overloaded, func(c *Balance) { c.VMs[1].MovedRecently = true }, "a3>b"},
		{"no target stays below 75 %", overloaded, func(c *Balance) { c.Hosts[1].MilliCPU, c.Hosts[2].Measured = 4500, false }, "[a uses 95 %"},
		{"memory", roomy, func(c *Balance) { c.Hosts[0].MemoryPressure, c.Hosts[0].SpareMiB = true, -3 }, "a3>b (a is short of memory) []"},
	} {
		c, got := tc.base(), ""
		tc.change(&c)
		for v := range c.VMs {
			c.VMs[v].NoSpread = true // TestSpread has that goal.
		}
		p := Rebalance(c)
		for _, m := range p.Moves {
			got = fmt.Sprintf("%s%s>%s (%s) ", got, m.VM, m.To, m.Why)
		}
		if got += fmt.Sprint(p.Remaining); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestRebalanceCheckMove(t *testing.T) {
	c := balanceOf(16, []uint64{14}, nil, []uint64{3, 4})
	for want, m := range map[string]Move{
		"<nil>":                   {VM: "a1", From: "a", To: "b"},
		"fewer VMs would then":    {VM: "c1", From: "c", To: "b"},
		"a: 2 MiB free, 3 needed": {VM: "c1", From: "c", To: "a"},
		"it no longer runs on b":  {VM: "c1", From: "b", To: "a"},
		"x has left":              {VM: "c1", From: "c", To: "x"},
	} {
		if got := fmt.Sprint(c.CheckMove(m)); !strings.HasPrefix(got, want) {
			t.Errorf("%v: got %s, want %s", m, got, want)
		}
	}
}

func TestRebalanceCheckMoveToBusyHost(t *testing.T) {
	for strict, want := range map[bool]string{true: "<nil>", false: "b is too busy"} {
		c := roomy()
		inGroup(PlanGroup{Name: "web", Apart: true, Strict: strict}, 0, 1)(&c)
		c.Hosts[1].MilliCPU = 9000
		if got := fmt.Sprint(c.CheckMove(Move{VM: "a1", From: "a", To: "b", Goal: GoalRule})); !strings.HasPrefix(got, want) {
			t.Errorf("strict %t: got %s, want %s", strict, got, want)
		}
	}
}

// thousandHosts has ten VMs on each host. Some hosts are overloaded or break a rule, and each in a
// hundred has a VM for which no other has room.
func thousandHosts(free uint64) (c Balance) {
	r := rand.New(rand.NewPCG(1, 1))
	for h := range 1000 {
		host := BalanceHost{ID: haven.HostID(fmt.Sprint("h", h)), FreeMiB: 1 + r.Uint64N(free), CPUs: 10, Measured: true, SpareMiB: 100}
		for i := range 10 {
			vm := BalanceVM{ID: haven.VMID(fmt.Sprint(host.ID, "-", i)), Last: host.ID, MemoryMiB: 2 + r.Uint64N(15), MilliCPU: 300}
			switch {
			case h%100 == 0 && i == 0:
				vm.MemoryMiB = 64
			case h%200 == 1 && i < 2:
				vm.Groups = []PlanGroup{{Name: string(host.ID), Apart: true}}
			case h%200 == 2:
				vm.MilliCPU, host.CPUPressure = 900, true
			}
			c.VMs, host.MilliCPU = append(c.VMs, vm), host.MilliCPU+vm.MilliCPU
		}
		c.Hosts = append(c.Hosts, host)
	}
	return c
}

func TestRebalanceThousandHosts(t *testing.T) {
	race.Skip(t)
	b := newBalancer(thousandHosts(40))
	p := b.propose()
	if len(p.Remaining) > 0 || !slices.ContainsFunc(p.Moves, func(m Move) bool { return m.Goal == GoalFailover }) {
		t.Errorf("got %+v", p)
	}
	if b.stepsUsed > int(goalCount)*goalSteps {
		t.Errorf("it took %d steps", b.stepsUsed)
	}
}

func BenchmarkRebalance(b *testing.B) {
	fine := thousandHosts(100)
	for _, m := range Rebalance(fine).Moves {
		fine = afterMove(fine, m)
	}
	for name, c := range map[string]Balance{"balanced": fine, "repairable": thousandHosts(40), "full": thousandHosts(8)} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				b.ReportMetric(float64(len(Rebalance(c).Moves)), "moves")
			}
		})
	}
}
