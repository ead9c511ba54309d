package vmrestart

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/property"
	"github.com/haven-ha/haven/internal/testkit/race"
)

// countsOf returns hosts of one size with so many equal VMs each.
func countsOf(counts ...int) Balance {
	hosts := make([][]uint64, len(counts))
	for h, n := range counts {
		hosts[h] = slices.Repeat([]uint64{4}, n)
	}
	return balanceOf(200, hosts...)
}

func vmCounts(c Balance) (counts []int) {
	for _, h := range c.Hosts {
		counts = append(counts, h.Running)
	}
	return counts
}

// rebalanced returns the cluster after a proposal, in which each move has passed its check.
func rebalanced(t interface{ Fatalf(string, ...any) }, c Balance) (Balance, []Move) {
	moves := Rebalance(c).Moves
	for _, m := range moves {
		if err := c.CheckMove(m); err != nil {
			t.Fatalf("%+v: %v", m, err)
		}
		c = afterMove(c, m)
	}
	return c, moves
}

func eachVM(change func(*BalanceVM)) func(*Balance) {
	return func(c *Balance) {
		for v := range c.VMs {
			change(&c.VMs[v])
		}
	}
}

func TestSpreadGoesOnWhileItsTargetCannotBeBusy(t *testing.T) {
	m := Rebalance(countsOf(9, 0)).Moves[0]
	for name, tc := range map[string]struct {
		bounded  bool
		milliCPU int
		goesOn   bool
	}{"idle at worst": {true, 1000, true}, "busy at worst": {true, 8000, false}, "never measured": {false, 0, false}} {
		c := countsOf(9, 0)
		target := &c.Hosts[1]
		target.Measured, target.Bounded, target.MilliCPU = false, tc.bounded, tc.milliCPU
		if err := c.CheckMove(m); (err == nil) != tc.goesOn {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestSpread(t *testing.T) {
	same := func(*Balance) {}
	for _, tc := range []struct {
		name   string
		c      Balance
		change func(*Balance)
		want   string // the VMs on each host afterwards, and the number of moves
	}{
		{"nine, one and none", countsOf(9, 1, 0), same, "[4 3 3] 5"},
		{"a host has returned", countsOf(15, 15, 0), same, "[10 10 10] 10"},
		{"one more", countsOf(4, 3, 3), same, "[4 3 3] 0"},
		{"nearly even", countsOf(11, 10, 9), same, "[11 10 9] 0"},
		{"a single VM", countsOf(1, 0, 0), func(c *Balance) { c.Hosts[1].FreeMiB = 2000 }, "[1 0 0] 0"},
		{"a host of twice the size", countsOf(8, 4, 0), func(c *Balance) { c.Hosts[2].FreeMiB = 400 }, "[3 3 6] 6"},
		{"one large VM rather than four small", balanceOf(200, []uint64{16, 4, 4, 4, 4}, nil), same, "[4 1] 1"},
		{"unprotected VMs count", countsOf(4, 0, 4), func(c *Balance) { c.Hosts[1].OtherVMsMiB, c.Hosts[1].FreeMiB = 16, 184 }, "[4 0 4] 0"},
		{"an unstable host", countsOf(9, 1, 0), func(c *Balance) { c.Hosts[2].LastResort = true }, "[5 5 0] 4"},
		{"degraded hardware", countsOf(9, 1, 0), func(c *Balance) { c.Hosts[2].Hardware = haven.DegreeDegraded }, "[5 5 0] 4"},
		{"a host in maintenance", countsOf(9, 1, 0), func(c *Balance) { c.Hosts[2].Refuses = "maintenance" }, "[5 5 0] 4"},
		{"a busy host", countsOf(9, 1, 0), func(c *Balance) { c.Hosts[2].MilliCPU = 8000 }, "[5 5 0] 4"},
		{"a host that is not measured", countsOf(9, 1, 0), func(c *Balance) { c.Hosts[2].Measured = false }, "[5 5 0] 4"},
		{"preferred hosts", countsOf(4, 0), eachVM(func(vm *BalanceVM) { vm.Preferred, vm.NoFailback = []haven.HostID{"a"}, true }), "[4 0] 0"},
		{"a preferred group", countsOf(4, 0), inGroup(PlanGroup{Name: "g"}, 0, 1, 2, 3), "[4 0] 0"},
		{"moved for load", countsOf(4, 0), eachVM(func(vm *BalanceVM) { vm.NoSpread = true }), "[4 0] 0"},
		{"a failback is to come", countsOf(6, 3, 0), func(c *Balance) {
			for v := range 3 {
				c.VMs[v].Fixed, c.VMs[v].ReturnsTo = true, []haven.HostID{"c"}
			}
		}, "[6 3 0] 0"},
		{"zones", countsOf(4, 2, 0), func(c *Balance) {
			c.Hosts[0].Zone, c.Hosts[1].Zone, c.Hosts[2].Zone = "east", "west", "west"
			inGroup(PlanGroup{Name: "g", Apart: true}, 0, 4)(c)
			c.VMs[1].Fixed, c.VMs[2].Fixed, c.VMs[3].Fixed, c.VMs[4].Fixed, c.VMs[5].Fixed = true, true, true, true, true
		}, "[4 2 0] 0"},
		{"room for a failover", balanceOf(16, []uint64{14}, nil, []uint64{3, 4}), same, "[1 0 2] 0"},
	} {
		tc.change(&tc.c)
		after, moves := rebalanced(t, tc.c)
		if got := fmt.Sprint(vmCounts(after), len(moves)); got != tc.want {
			t.Errorf("%s: got %s, want %s: %+v", tc.name, got, tc.want, moves)
		}
		if again := Rebalance(after).Moves; len(again) > 0 {
			t.Errorf("%s: a second run proposes %+v", tc.name, again)
		}
	}
}

func TestSpreadSaysWhyAndIsCheckedAgain(t *testing.T) {
	c := countsOf(9, 1, 0)
	first := Rebalance(c).Moves[0]
	if want := (Move{"a1", "a", "c", GoalSpread, "VMs have 18 % of the memory of a, and 0 % of that of c"}); first != want {
		t.Fatalf("got %+v, want %+v", first, want)
	}
	c.VMs[0].Preferred = []haven.HostID{"a"}
	if err := c.CheckMove(first); err == nil || !strings.Contains(err.Error(), "placement rules") {
		t.Errorf("after a new rule: %v", err)
	}
	if err := countsOf(9, 1, 9).CheckMove(first); err == nil || !strings.Contains(err.Error(), "no longer spread") {
		t.Errorf("after the target has filled up: %v", err)
	}
}

// With equal VMs and hosts, each move is needed for the result, and no two hosts stay uneven.
func TestSpreadOfEqualVMsTakesFewestMoves(t *testing.T) {
	race.Skip(t)
	rapid.Check(t, func(t *rapid.T) {
		before := rapid.SliceOfN(rapid.IntRange(0, 14), 2, 6).Draw(t, "VMs")
		c, moves := rebalanced(t, countsOf(before...))
		after, needed := vmCounts(c), 0
		for h := range after {
			needed += max(0, before[h]-after[h])
		}
		least, most := slices.Min(after), slices.Max(after)
		uneven := most-least > 1 && float64(least) <= unevenRatio*float64(most)
		if len(moves) != needed || uneven || len(Rebalance(c).Moves) > 0 {
			t.Fatalf("%v became %v in %d moves, and then come %v", before, after, len(moves), Rebalance(c).Moves)
		}
	})
}

// drawUneven returns a cluster with room, with hosts and VMs of several sizes, rules and load.
func drawUneven(t *rapid.T) Balance {
	r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
	hosts := make([][]uint64, 3+r.IntN(3))
	for range 12 {
		h := r.IntN(1 + r.IntN(len(hosts)))
		hosts[h] = append(hosts[h], []uint64{1, 2, 2, 4, 8}[r.IntN(5)])
	}
	c := balanceOf(100, hosts...)
	for h := range c.Hosts {
		c.Hosts[h].FreeMiB += 100 * r.Uint64N(3)
		c.Hosts[h].LastResort = r.IntN(8) == 0
	}
	groups := []PlanGroup{{Name: "x", Apart: true, Strict: r.IntN(2) == 0}, {Name: "y", Strict: r.IntN(2) == 0}}
	for v := range c.VMs {
		vm := &c.VMs[v]
		host := &c.Hosts[vm.Last[0]-'a']
		vm.MilliCPU = r.IntN(2000)
		host.MilliCPU += vm.MilliCPU
		host.CPUPressure = host.MilliCPU > 8500
		switch n := r.IntN(16); n {
		case 0, 1, 2, 3:
			vm.Groups = groups[n%2 : n%2+1]
		case 4:
			vm.Preferred = []haven.HostID{c.Hosts[r.IntN(len(hosts))].ID}
		}
	}
	return c
}

// deficits measures the goals that come before an even spread.
func deficits(c Balance) (all []int64) {
	b := newBalancer(c)
	plan, _ := b.simulateAllFailures(nil)
	for g := range spreadEvenly {
		all = append(all, b.totalDeficit(g, plan).count)
	}
	return all
}

// markMoved does what the master does with the VMs that a rebalance has just moved.
func markMoved(c *Balance, moves []Move) {
	for _, m := range moves {
		vm := &c.VMs[slices.IndexFunc(c.VMs, func(vm BalanceVM) bool { return vm.ID == m.VM })]
		vm.MovedRecently, vm.NoSpread = true, true
	}
}

func TestSpreadHarmsNoOtherGoalAndIsNotRepeated(t *testing.T) {
	race.Skip(t)
	spread := 0
	property.CheckRounds(t, 5, func(t *rapid.T) {
		c := drawUneven(t)
		moves := Rebalance(c).Moves
		for _, m := range moves {
			next := afterMove(c, m)
			if m.Goal == GoalSpread {
				spread++
				before := deficits(c)
				for g, n := range deficits(next) {
					if n > before[g] || c.Hosts[m.To[0]-'a'].IsLastChoice() {
						t.Fatalf("%+v harms goal %d, or has a bad target\n%+v", m, g, c)
					}
				}
			}
			c = next
		}
		markMoved(&c, moves)
		if again := Rebalance(c).Moves; len(again) > 0 && again[0].Goal == GoalSpread {
			t.Fatalf("after %+v, a second run proposes %+v", moves, again)
		}
	}, func(lacks property.Lacks) {
		if spread == 0 {
			lacks("no cluster was spread")
		}
	})
}

// A host that is overloaded each day and idle each night must not make VMs commute.
func TestSpreadAndDailyLoadSettle(t *testing.T) {
	c := balanceOf(200, []uint64{4, 4}, []uint64{4, 4}, []uint64{4, 4})
	var perDay []int
	for range 6 {
		n := 0
		for _, milliCPU := range []int{4500, 0} {
			for h := range c.Hosts {
				c.Hosts[h].MilliCPU = 0
			}
			for v := range 2 {
				c.VMs[v].MilliCPU = milliCPU
				c.Hosts[c.VMs[v].Last[0]-'a'].MilliCPU += milliCPU
			}
			for h := range c.Hosts {
				c.Hosts[h].CPUPressure = c.Hosts[h].MilliCPU > 8500
			}
			var moves []Move
			c, moves = rebalanced(t, c)
			markMoved(&c, slices.DeleteFunc(slices.Clone(moves), func(m Move) bool { return m.Goal != GoalLoad }))
			n += len(moves)
		}
		perDay = append(perDay, n)
	}
	if perDay[0] == 0 || slices.Max(perDay[1:]) > 0 {
		t.Errorf("migrations on each day: %v", perDay)
	}
}

// BenchmarkSpread has 1 000 VMs. One host in twenty has returned empty.
func BenchmarkSpread(b *testing.B) {
	for _, hosts := range []int{20, 250} {
		r := rand.New(rand.NewPCG(1, 1))
		var c Balance
		for h := range hosts {
			c.Hosts = append(c.Hosts, BalanceHost{ID: haven.HostID(fmt.Sprint("h", h)), FreeMiB: uint64(20_000 / hosts), CPUs: 64, Measured: true, SpareMiB: 1 << 20})
		}
		for v := range 1000 {
			host := &c.Hosts[v%(hosts-hosts/20)]
			vm := BalanceVM{ID: haven.VMID(fmt.Sprint(v)), Last: host.ID, MemoryMiB: 2 + r.Uint64N(7)}
			host.FreeMiB -= vm.MemoryMiB
			c.VMs = append(c.VMs, vm)
		}
		b.Run(fmt.Sprint(hosts, " hosts"), func(b *testing.B) {
			for b.Loop() {
				b.ReportMetric(float64(len(Rebalance(c).Moves)), "moves")
			}
		})
	}
}
