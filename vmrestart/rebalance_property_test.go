package vmrestart

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/property"
	"github.com/haven-ha/haven/internal/testkit/race"
)

// drawBalance returns a small, tight cluster.
func drawBalance(t *rapid.T, rules bool) Balance {
	r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), rapid.Uint64().Draw(t, "stream")))
	hosts := make([][]uint64, 3+r.IntN(2))
	used, room := make([]uint64, len(hosts)), uint64(16*(len(hosts)-1))
	for i := range 7 {
		if h, mib := i%len(hosts), []uint64{2, 3, 3, 4, 5, 7, 10, 13}[r.IntN(8)]; used[h]+mib <= 16 && mib <= room {
			hosts[h], used[h], room = append(hosts[h], mib), used[h]+mib, room-mib
		}
	}
	c := balanceOf(16, hosts...)
	if !rules {
		return c
	}
	c.Failures, c.Limits.VCPURatio = 1+r.IntN(4)/3, float64(r.IntN(2))
	groups := []PlanGroup{{Name: "x", Apart: true, Strict: r.IntN(2) == 0}, {Name: "y", Strict: r.IntN(2) == 0}}
	for v := range c.VMs {
		vm, other := &c.VMs[v], c.Hosts[r.IntN(len(hosts))].ID
		host := &c.Hosts[vm.Last[0]-'a']
		vm.VCPUs, vm.MilliCPU, vm.Fixed = 1+r.IntN(4), r.IntN(6000), r.IntN(10) == 0
		host.VCPUs, host.MilliCPU = host.VCPUs+vm.VCPUs, host.MilliCPU+vm.MilliCPU
		host.CPUPressure = host.MilliCPU > 8500
		vm.Priority = []haven.Priority{"", "", haven.PriorityHighest, haven.PriorityLowest, haven.PriorityOff}[r.IntN(5)]
		switch n := r.IntN(14); n {
		case 0, 1, 2, 3:
			vm.Groups = groups[n%2 : n%2+1]
		case 4:
			vm.Preferred = []haven.HostID{other}
		case 5:
			vm.Allowed = []haven.HostID{"a", "b"}
		case 6:
			vm.Lacks = map[haven.HostID]string{other: "a disk"}
		}
	}
	return c
}

// afterMove returns the cluster a long time after a move, with steady load.
func afterMove(c Balance, m Move) Balance {
	c.Hosts, c.VMs = slices.Clone(c.Hosts), slices.Clone(c.VMs)
	vm := &c.VMs[slices.IndexFunc(c.VMs, func(vm BalanceVM) bool { return vm.ID == m.VM })]
	for id, by := range map[haven.HostID]int{vm.Last: -1, m.To: 1} {
		h := &c.Hosts[slices.IndexFunc(c.Hosts, func(h BalanceHost) bool { return h.ID == id })]
		h.FreeMiB, h.Running = uint64(int(h.FreeMiB)-by*int(vm.MemoryMiB)), h.Running+by
		h.VCPUs, h.MilliCPU = h.VCPUs+by*vm.VCPUs, h.MilliCPU+by*vm.MilliCPU
		h.CPUPressure = h.MilliCPU > 8500
	}
	vm.Last = m.To
	return c
}

// survivalOf asks the capacity check. The clusters are so small that it lists every loss.
func survivalOf(c Balance, failures int) Survival {
	var hosts []PlanHost
	var vms []PlanVM
	for _, h := range c.Hosts {
		hosts = append(hosts, h.PlanHost)
	}
	for _, vm := range c.VMs {
		vms = append(vms, vm.PlanVM)
	}
	return Survives(hosts, vms, c.Limits, failures)
}

func worsened(c Balance, before, after Survival) bool {
	for _, l := range after.Worst {
		if !slices.ContainsFunc(before.Worst, func(was Loss) bool { return slices.Equal(was.Hosts, l.Hosts) }) {
			return true
		}
	}
	left := func(s Survival, rank int) (n int) {
		for _, l := range s.Worst {
			for _, p := range l.Left {
				if slices.ContainsFunc(c.VMs, func(vm BalanceVM) bool { return vm.ID == p.VM && vm.Priority.Rank() <= rank }) {
					n++
				}
			}
		}
		return n
	}
	return slices.ContainsFunc(c.VMs, func(vm BalanceVM) bool { return left(after, vm.Priority.Rank()) > left(before, vm.Priority.Rank()) })
}

// illegal returns what is wrong with a move, judged by the cluster after it.
func illegal(c Balance, m Move) string {
	vm, to := c.VMs[slices.IndexFunc(c.VMs, func(vm BalanceVM) bool { return vm.ID == m.VM })], c.Hosts[m.To[0]-'a']
	for _, g := range vm.Groups {
		if g.Strict && g.Apart && slices.ContainsFunc(c.VMs, func(o BalanceVM) bool { return o.ID != vm.ID && o.Last == m.To && slices.Contains(o.Groups, g) }) {
			return "it breaks a strict rule"
		}
	}
	switch {
	case vm.Fixed || m.Why == "":
		return "the VM is fixed, or there is no reason"
	case to.FreeMiB > 16 || c.Limits.VCPURatio > 0 && to.VCPUs > 10:
		return "it does not fit"
	case (m.Goal == GoalLoad || m.Goal == GoalSpread) && to.MilliCPU >= 7500:
		return "the target is too busy"
	}
	return unmetRequirement(&vm.PlanVM, &to.PlanHost)
}

func TestRebalanceNeverWorsensAndSettles(t *testing.T) {
	race.Skip(t)
	seen := map[MoveGoal]int{}
	property.CheckRounds(t, 5, func(t *rapid.T) {
		c := drawBalance(t, true)
		for range 6 {
			input := fmt.Sprint(c)
			p := Rebalance(c)
			if fmt.Sprint(c) != input {
				t.Fatal("the argument was changed")
			}
			if len(p.Moves) == 0 {
				return
			}
			if slices.Reverse(c.VMs); !reflect.DeepEqual(p, Rebalance(c)) {
				t.Fatal("the result depends on the order of the VMs")
			}
			for _, m := range p.Moves {
				next := afterMove(c, m)
				if why, err := illegal(next, m), c.CheckMove(m); why != "" || err != nil {
					t.Fatalf("%+v: %s, %v\n%+v", m, why, err, c)
				}
				for r := 1; r <= c.Failures; r++ {
					if worsened(c, survivalOf(c, r), survivalOf(next, r)) {
						t.Fatalf("%+v worsens the plan for %d failures\n%+v", m, r, c)
					}
				}
				c = next
				seen[m.Goal]++
			}
		}
		t.Fatalf("VMs keep moving under steady load: %+v", c)
	}, func(lacks property.Lacks) {
		if len(seen) < 4 {
			lacks("moves only for %v", seen)
		}
	})
}

// bruteForce tries every order of harmless moves of different VMs. It returns the fewest failures that
// remain unsurvived, and the fewest moves to get there.
func bruteForce(start Balance) (lost, moves int) {
	lost = survivalOf(start, 1).Lost
	seen := map[string]bool{}
	for depth, level := 1, []Balance{start}; len(level) > 0 && lost > 0; depth++ {
		var deeper []Balance
		for _, c := range level {
			before := survivalOf(c, 1)
			for v, vm := range c.VMs {
				for _, h := range c.Hosts {
					if vm.Last != start.VMs[v].Last || h.ID == vm.Last || h.FreeMiB < vm.MemoryMiB {
						continue
					}
					next := afterMove(c, Move{VM: vm.ID, To: h.ID})
					var key []byte
					for _, vm := range next.VMs {
						key = append(key, vm.Last...)
					}
					if seen[string(key)] {
						continue
					}
					if after := survivalOf(next, 1); !worsened(c, before, after) {
						if seen[string(key)], deeper = true, append(deeper, next); after.Lost < lost {
							lost, moves = after.Lost, depth
						}
					}
				}
			}
		}
		level = deeper
	}
	return lost, moves
}

func TestRebalanceFewestMoves(t *testing.T) {
	race.Skip(t)
	longest := 0
	property.CheckRounds(t, 5, func(t *rapid.T) {
		c := drawBalance(t, false)
		lost, moves := bruteForce(c)
		p := Rebalance(c)
		p.Moves = slices.DeleteFunc(p.Moves, func(m Move) bool { return m.Goal == GoalSpread })
		for _, m := range p.Moves {
			c = afterMove(c, m)
		}
		if got := survivalOf(c, 1).Lost; got != lost || len(p.Moves) != moves || !p.Exhaustive {
			t.Fatalf("%+v leaves %d failures, but %d moves leave %d", p, got, moves, lost)
		}
		longest = max(longest, moves)
	}, func(lacks property.Lacks) {
		if longest < 2 {
			lacks("no cluster needs two moves")
		}
	})
}
