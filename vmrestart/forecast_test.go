package vmrestart

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
)

// What is told beforehand of one failure is what Survives would say of it.
func TestPlanFailureAgreesWithSurvives(t *testing.T) {
	left := 0
	for seed := range uint64(500) {
		vms, hosts, limits := drawRules(seeded(seed), 6, 4)
		for h := range hosts {
			hosts[h].Groups = nil
		}
		lost := map[haven.HostID]int{}
		for _, l := range Survives(hosts, vms, limits, 1).Worst {
			lost[l.Hosts[0]] = len(l.Left)
		}
		for _, h := range hosts {
			placed := PlanFailure(hosts, vms, limits, []haven.HostID{h.ID})
			if n := len(slices.DeleteFunc(slices.Clone(vms), func(vm PlanVM) bool { return vm.Last != h.ID })); n != len(placed) {
				t.Fatalf("seed %d, %s: %d of %d VMs are told of", seed, h.ID, len(placed), n)
			}
			without := 0
			for _, p := range placed {
				if p.Host == h.ID {
					t.Fatalf("seed %d: %s goes to the failed host", seed, p.VM)
				}
				if p.Host == "" && p.Hold != haven.HoldActionNone {
					without++
				}
			}
			if without != lost[h.ID] {
				t.Fatalf("seed %d, %s: %d left out, Survives says %d", seed, h.ID, without, lost[h.ID])
			}
			left += without
		}
	}
	if left == 0 {
		t.Error("the cases do not show enough")
	}
}

// If the order is said not to matter, any order leaves out the same VMs as one plan for all.
func TestOrderMattersUnlessEveryOrderPlacesTheSameVMs(t *testing.T) {
	independent := 0
	for seed := range uint64(2000) {
		vms, hosts, limits := drawRules(seeded(seed), 4, 4)
		limits.StartsPerHost = len(vms) + 100
		vms = slices.DeleteFunc(vms, func(vm PlanVM) bool { return vm.Priority == haven.PriorityOff })
		if len(vms) < 2 || OrderMatters(vms, hosts, limits) {
			continue
		}
		independent++
		atOnce := Plan(vms, hosts, limits)
		for _, v := range rand.New(rand.NewPCG(seed, 3)).Perm(len(vms)) {
			alone := Plan(vms[v:v+1], hosts, limits)[0]
			if (alone.Host == "") != (atOnce[v].Host == "") {
				t.Fatalf("seed %d: got %+v in its turn, and %+v with the others", seed, alone, atOnce[v])
			}
			if h := slices.IndexFunc(hosts, func(h PlanHost) bool { return h.ID == alone.Host }); h >= 0 {
				hosts[h].TakeMemory(&vms[v])
				hosts[h].VCPUs += vms[v].VCPUs
			}
		}
	}
	if independent < 50 {
		t.Errorf("only %d cases had enough room", independent)
	}
}
