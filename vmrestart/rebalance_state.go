package vmrestart

import (
	"cmp"
	"math"
	"slices"

	"github.com/haven-ha/haven"
)

// goal is what one search for moves tries to improve. It is like MoveGoal, but has separate
// values for strict and preferred rules.
type goal int

const (
	surviveFailures goal = iota
	strictRules
	preferredRules
	relieveLoad
	spreadEvenly // It has a search of its own; see spreader.
	goalCount    // their number
)

// balancer is a model of the cluster in which migrations can be tried and undone. It refers
// to VMs (v), hosts (h) and groups by their indexes in the planner p.
type balancer struct {
	p     *planner
	hosts []BalanceHost
	vms   []BalanceVM
	index map[haven.HostID]int

	hostOf         []int   // each VM's host
	vmsOn          [][]int // each host's VMs, sorted
	freeMiB        []int64 // each host's; negative if it is overcommitted
	fixed          []bool
	rank           []int
	candidateHosts [][]int // for each VM, its candidate hosts
	members        [][]int // of each group

	failures       [][]int // the sets of hosts whose failure is planned for
	cannotFailOver []bool  // VMs for which no moves would make a failover possible
	tooFull        []bool  // failures after which the cluster as a whole lacks memory
	down           [][]int // scratch space: the members of each group on the failed hosts

	stepsUsed int // work done so far; see goalSteps
}

func newBalancer(c Balance) *balancer {
	b := &balancer{hosts: slices.Clone(c.Hosts), index: map[haven.HostID]int{}, vmsOn: make([][]int, len(c.Hosts))}
	slices.SortFunc(b.hosts, func(x, y BalanceHost) int { return cmp.Compare(x.ID, y.ID) })
	hosts, all := make([]PlanHost, len(b.hosts)), make([]int, len(b.hosts))
	for h, host := range b.hosts {
		// Momentary values would make the proposal change from one call to the next.
		host.Groups, host.LoadPercent, host.Starting = nil, 0, 0
		hosts[h], all[h], b.index[host.ID] = host.PlanHost, h, h
		b.freeMiB = append(b.freeMiB, int64(host.FreeMiB)-int64(host.OvercommitMiB))
	}
	b.vms = slices.DeleteFunc(slices.Clone(c.VMs), func(vm BalanceVM) bool { _, known := b.index[vm.Last]; return !known })
	slices.SortFunc(b.vms, func(x, y BalanceVM) int { return cmp.Compare(x.ID, y.ID) })
	vms := make([]PlanVM, len(b.vms))
	for v := range b.vms {
		vms[v] = b.vms[v].PlanVM
	}
	b.p = newPlanner(vms, hosts, PlanLimits{StartsPerHost: math.MaxInt, VCPURatio: c.Limits.VCPURatio})
	b.members, b.down = make([][]int, len(b.p.groups)), make([][]int, len(b.p.groups))
	for v, vm := range b.vms {
		h := b.index[vm.Last]
		b.hostOf, b.vmsOn[h], b.rank = append(b.hostOf, h), append(b.vmsOn[h], v), append(b.rank, vm.Priority.Rank())
		b.fixed = append(b.fixed, vm.Fixed || b.hosts[h].Refuses != "")
		b.candidateHosts = append(b.candidateHosts, all)
		if vm.Checked != nil || len(vm.Allowed) > 0 {
			b.candidateHosts[v] = slices.Clone(slices.DeleteFunc(slices.Clone(all), func(h int) bool { return !b.p.suited(v, h) }))
		}
		for _, g := range b.p.groupsOf[v] {
			b.members[g] = append(b.members[g], v)
			b.p.addGroupMembers(h, g, 1)
		}
	}
	b.findVMsWithoutFailover()
	b.listFailures(c.Failures)
	return b
}

// move puts a VM on another host.
func (b *balancer) move(v, to int) {
	from := b.hostOf[v]
	i, _ := slices.BinarySearch(b.vmsOn[from], v)
	b.vmsOn[from] = slices.Delete(b.vmsOn[from], i, i+1)
	i, _ = slices.BinarySearch(b.vmsOn[to], v)
	b.vmsOn[to] = slices.Insert(b.vmsOn[to], i, v)
	b.hostOf[v], b.p.vms[v].Last = to, b.hosts[to].ID
	b.account(v, from, -1)
	b.account(v, to, 1)
	b.stepsUsed += 4
}

func (b *balancer) account(v, h, by int) {
	b.p.adjustCounts(v, h, by)
	mib := int64(by) * int64(b.p.memoryMiB[v])
	b.freeMiB[h] -= mib
	b.p.hosts[h].FreeMiB, b.p.hosts[h].Starting = uint64(max(0, b.freeMiB[h])), 0
	b.hosts[h].MilliCPU += by * b.vms[v].MilliCPU
	b.hosts[h].SpareMiB -= mib
}

// accepts reports whether a VM may move to a host for a goal. Failover and strict rules matter more
// than load, so they may use a busy host.
func (b *balancer) accepts(g goal, v, h int) bool {
	host := &b.hosts[h]
	switch {
	case h == b.hostOf[v] || host.IsLastChoice() || host.MemoryPressure || b.p.obstacle(v, h) != noObstacle:
		return false
	case b.p.shortage(v, h, nil) > 0:
		return false
	case g >= relieveLoad && !host.Measured, b.vms[v].NoTarget[host.ID] != "":
		return false
	}
	return g <= strictRules || !b.tooBusy(v, h)
}

// tooBusy reports whether a host is known to have too little CPU or memory to spare for a VM.
func (b *balancer) tooBusy(v, h int) bool {
	host := &b.hosts[h]
	return host.Measured && (host.MilliCPU+b.vms[v].MilliCPU >= host.CPUs*10*targetPercent || host.SpareMiB < int64(b.p.memoryMiB[v]))
}

// deficit measures how far the cluster is from one goal. count is the weighted number of
// problems, and only a lower count is progress. distance, such as the missing memory,
// estimates what it takes to lower the count, and guides the search.
type deficit struct{ count, distance int64 }

func (t deficit) plus(o deficit) deficit { return deficit{t.count + o.count, t.distance + o.distance} }

func (t deficit) minus(o deficit) deficit { return deficit{t.count - o.count, t.distance - o.distance} }

// overload measures how far a host is from being relieved.
func (b *balancer) overload(h int) (t deficit) {
	host := &b.hosts[h]
	if over := host.MilliCPU - host.CPUs*10*relievedPercent; host.CPUPressure && over > 0 {
		t = deficit{1, int64(over)}
	}
	if b.lacksCPU(h) {
		t.count++
	}
	if b.lacksMemory(h) {
		t = t.plus(deficit{2, -host.SpareMiB})
	}
	return t
}

func (b *balancer) lacksCPU(h int) bool {
	return b.hosts[h].CPUPressure && b.hosts[h].MilliCPU > b.hosts[h].CPUs*10*OverloadedPercent
}

func (b *balancer) lacksMemory(h int) bool {
	return b.hosts[h].MemoryPressure && b.hosts[h].SpareMiB < 0
}

// misplaced reports whether a VM is outside its allowed hosts, or if not strict its preferred ones.
func (b *balancer) misplaced(v int, strict bool) bool {
	hosts := b.vms[v].Preferred
	if strict {
		hosts = b.vms[v].Allowed
	} else if b.vms[v].NoFailback {
		return false
	}
	return len(hosts) > 0 && !slices.Contains(hosts, b.hosts[b.hostOf[v]].ID)
}

// misplacedMembers returns how many members of a group must move for its rule to hold.
func (b *balancer) misplacedMembers(g int) int64 {
	b.stepsUsed += len(b.members[g])
	hosts, most := 0.0, 0
	for _, v := range b.members[g] {
		n := b.p.membersOnHost[b.hostOf[v]][g]
		hosts, most = hosts+1/float64(n), max(most, n) // The shares of one host add up to 1.
	}
	if b.p.groups[g].Apart {
		return int64(len(b.members[g])) - int64(math.Round(hosts))
	}
	return int64(len(b.members[g]) - most)
}

// violations counts the violations of the strict or the preferred rules that a VM is part of.
func (b *balancer) violations(v int, strict bool) (n int64) {
	if b.misplaced(v, strict) {
		n++
	}
	for _, g := range b.p.groupsOf[v] {
		if b.p.groups[g].Strict == strict {
			n += b.misplacedMembers(g)
		}
	}
	return n
}

// totalDeficit measures all problems of a goal.
func (b *balancer) totalDeficit(g goal, plan failoverPlan) (t deficit) {
	switch g {
	case surviveFailures:
		for _, l := range plan.losses {
			t = t.plus(l.deficit)
		}
	case relieveLoad:
		for h := range b.hosts {
			t = t.plus(b.overload(h))
		}
	default:
		for v := range b.vms {
			if b.misplaced(v, g == strictRules) {
				t.count++
			}
		}
		for i, group := range b.p.groups {
			if group.Strict == (g == strictRules) {
				t.count += b.misplacedMembers(i)
			}
		}
	}
	return t
}

// unavoidableViolations counts the rule violations that no moves can repair, so that no search is spent on them.
func (b *balancer) unavoidableViolations(strict bool) (n int64) {
	open := func(h int) bool { return b.hosts[h].Refuses == "" }
	for v := range b.vms {
		if b.misplaced(v, strict) && (b.fixed[v] || !slices.ContainsFunc(b.candidateHosts[v], func(h int) bool {
			return open(h) && b.p.suited(v, h) && (strict || slices.Contains(b.vms[v].Preferred, b.hosts[h].ID))
		})) {
			n++
		}
	}
	for g, group := range b.p.groups {
		switch {
		case group.Strict != strict:
		case !slices.ContainsFunc(b.members[g], func(v int) bool { return !b.fixed[v] }):
			n += b.misplacedMembers(g)
		case group.Apart:
			extra := len(b.members[g])
			for h := 0; h < len(b.hosts) && extra > 0; h++ {
				if open(h) || b.p.membersOnHost[h][g] > 0 {
					extra--
				}
			}
			n += int64(extra)
		}
	}
	return n
}
