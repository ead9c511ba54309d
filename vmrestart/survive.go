package vmrestart

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/haven-ha/haven"
)

const (
	// surviveCases limits the sets of hosts that are tried for a failure of several hosts at once. The
	// failure of a single host is always tried for every host.
	surviveCases = 2000
	// lossesKept is how many losses are reported in full.
	lossesKept = 8
	// proofSteps bounds the exhaustive search for a placement that Plan missed, over all losses together.
	proofSteps = 200_000
)

// LossProof says whether any placement could have avoided a [Loss].
type LossProof string

// The results of the exhaustive search.
const (
	LossProved    LossProof = "no-plan"   // no placement has room for all VMs
	LossPlanThere LossProof = "plan"      // a placement exists, but Plan does not find it
	LossOpen      LossProof = "not-known" // the search reached its limit
)

// Loss is a set of hosts whose failure leaves VMs without a host.
type Loss struct {
	Hosts []haven.HostID
	// Left are the VMs that Plan would leave out, and why.
	Left []Placement
	// MissingMiB is the memory of the VMs that are left out for lack of room. One more host with that much
	// free memory could take them, if no rule excludes it.
	MissingMiB uint64
	Proof      LossProof
}

// Survival is the result of [Survives].
type Survival struct {
	// Failures is how many hosts fail at once.
	Failures int
	// Cases is the number of sets of that many hosts, capped at math.MaxInt. Tried is how many of them
	// were simulated.
	Cases, Tried int
	// Lost is how many of the simulated sets leave a VM without a host.
	Lost int
	// Worst holds the worst of these, at most lossesKept.
	Worst []Loss
}

// Holds returns No if any case leaves a VM without a host. Otherwise it returns Yes if all cases were
// tried, and Unknown if not.
func (s Survival) Holds() haven.Tri {
	switch {
	case s.Lost > 0:
		return haven.No
	case s.Tried < s.Cases:
		return haven.Unknown
	}
	return haven.Yes
}

// Survives checks whether all VMs find a host when any r hosts fail at once; r is at least 1.
// PlanVM.Last is the host that a VM runs on. VMs on none of the hosts, and those with priority off,
// are ignored. PlanHost.Groups is computed from the VMs. The limit on concurrent starts is ignored,
// because it only causes delay.
//
// For r = 1 every host is tried. Otherwise at most surviveCases sets are, beginning with those that
// have the most VM memory; see Survival.Tried.
func Survives(hosts []PlanHost, vms []PlanVM, limits PlanLimits, r int) Survival {
	hosts, on := groupVMsByHost(hosts, vms)
	r = min(max(1, r), len(hosts))
	s := Survival{Failures: r, Cases: binomial(len(hosts), r)}
	budget := proofSteps
	limits.StartsPerHost = math.MaxInt
	failed := make([]int, r)
	for i := range failed {
		failed[i] = i
	}
	for r > 0 && (r == 1 || s.Tried < surviveCases) {
		s.Tried++
		if loss, ok := simulateHostFailure(hosts, on, failed, limits, &budget); !ok {
			s.Lost++
			s.keep(loss)
		}
		if !nextCombination(failed, len(hosts)) {
			break
		}
	}
	return s
}

// groupVMsByHost returns the hosts with their groups filled in, those with the most VM memory first, and the
// VMs on each.
func groupVMsByHost(hosts []PlanHost, vms []PlanVM) ([]PlanHost, [][]PlanVM) {
	byHost := map[haven.HostID][]PlanVM{}
	size := map[haven.HostID]uint64{}
	for _, vm := range vms {
		if vm.Priority != haven.PriorityOff {
			byHost[vm.Last] = append(byHost[vm.Last], vm)
			size[vm.Last] += vm.MemoryMiB
		}
	}
	hosts = withGroups(hosts, vms)
	slices.SortFunc(hosts, func(a, b PlanHost) int {
		return cmp.Or(cmp.Compare(size[b.ID], size[a.ID]), cmp.Compare(b.FreeMiB, a.FreeMiB), cmp.Compare(a.ID, b.ID))
	})
	on := make([][]PlanVM, len(hosts))
	for h := range hosts {
		on[h] = byHost[hosts[h].ID]
	}
	return hosts, on
}

// withGroups returns a copy of the hosts in which Groups counts the VMs that run on each.
func withGroups(hosts []PlanHost, vms []PlanVM) []PlanHost {
	groups := map[haven.HostID]map[PlanGroup]int{}
	for _, vm := range vms {
		if groups[vm.Last] == nil {
			groups[vm.Last] = map[PlanGroup]int{}
		}
		seen := map[PlanGroup]bool{}
		for _, g := range vm.Groups {
			if !seen[g] {
				groups[vm.Last][g]++
				seen[g] = true
			}
		}
	}
	hosts = slices.Clone(hosts)
	for h := range hosts {
		hosts[h].Groups = maps.Clone(groups[hosts[h].ID])
	}
	return hosts
}

// simulateHostFailure plans for the failure of some hosts, given by their numbers in order.
func simulateHostFailure(hosts []PlanHost, on [][]PlanVM, failed []int, limits PlanLimits, budget *int) (Loss, bool) {
	var vms []PlanVM
	var loss Loss
	left := make([]PlanHost, 0, len(hosts))
	for h := range hosts {
		if slices.Contains(failed, h) {
			vms = append(vms, on[h]...)
			loss.Hosts = append(loss.Hosts, hosts[h].ID)
			continue
		}
		left = append(left, hosts[h])
	}
	if len(vms) == 0 {
		return loss, true
	}
	p := newPlanner(vms, left, limits)
	p.run()
	for v, a := range p.placed {
		if a.Host != "" {
			continue
		}
		loss.Left = append(loss.Left, a)
		if a.Hold == haven.HoldCapacity {
			loss.MissingMiB += min(p.memoryMiB[v], math.MaxUint64-loss.MissingMiB)
		}
	}
	if len(loss.Left) == 0 {
		return loss, true
	}
	slices.Sort(loss.Hosts)
	slices.SortFunc(loss.Left, func(a, b Placement) int { return cmp.Compare(a.VM, b.VM) })
	loss.Proof = newPlanner(vms, left, limits).searchFullPlacement(budget)
	return loss, false
}

// searchFullPlacement looks for a plan that places all VMs.
func (p *planner) searchFullPlacement(budget *int) LossProof {
	room, need := uint64(0), uint64(0)
	for h := range p.hosts {
		if p.hosts[h].Refuses == "" {
			room += min(p.hosts[h].FreeMiB, math.MaxUint64-room)
		}
	}
	for v := range p.vms {
		need += min(p.memoryMiB[v], math.MaxUint64-need)
		// Placing other VMs only takes room away, so a VM that does not fit now never will.
		if p.bestHost(v, -1, nil) < 0 {
			return LossProved
		}
	}
	if need > room {
		return LossProved
	}
	return p.search(p.order, budget)
}

// search tries all placements of the VMs by backtracking, until the budget is used up.
func (p *planner) search(order []int, budget *int) LossProof {
	if len(order) == 0 {
		return LossPlanThere
	}
	v := order[0]
	for h := range p.hosts {
		if *budget--; *budget < 0 {
			return LossOpen
		}
		if p.obstacle(v, h) != noObstacle {
			continue
		}
		p.reserve(v, h)
		found := p.search(order[1:], budget)
		p.unreserve(v, h)
		if found != LossProved {
			return found
		}
	}
	return LossProved
}

// keep keeps the worst losses, the worst one first.
func (s *Survival) keep(loss Loss) {
	s.Worst = append(s.Worst, loss)
	slices.SortStableFunc(s.Worst, func(a, b Loss) int {
		return cmp.Or(cmp.Compare(b.MissingMiB, a.MissingMiB), cmp.Compare(len(b.Left), len(a.Left)), slices.Compare(a.Hosts, b.Hosts))
	})
	s.Worst = s.Worst[:min(len(s.Worst), lossesKept)]
}

// nextCombination advances set to the next combination of numbers below n. It returns false after the last.
func nextCombination(set []int, n int) bool {
	for i := len(set) - 1; i >= 0; i-- {
		if set[i] < n-len(set)+i {
			set[i]++
			for k := i + 1; k < len(set); k++ {
				set[k] = set[k-1] + 1
			}
			return true
		}
	}
	return false
}

// binomial returns n choose r, capped at math.MaxInt.
func binomial(n, r int) int {
	if n == 0 {
		return 0
	}
	c := 1
	for i := 1; i <= min(r, n-r); i++ {
		if c > math.MaxInt/(n-i+1) {
			return math.MaxInt
		}
		c = c * (n - i + 1) / i
	}
	return c
}
