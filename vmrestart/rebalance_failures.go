package vmrestart

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

// failoverPlan is the result of simulating each failure in balancer.failures. A failure is a
// set of hosts that fail at once. A loss is a failure after which some VMs find no host.
type failoverPlan struct {
	losses []failureLoss // sorted by index in balancer.failures
}

// failureLoss is the outcome of one failure.
type failureLoss struct {
	failure  int
	unplaced []int // the VMs that find no host
	// deficit is zero unless moves might help. Its distance is the memory that is missing.
	deficit deficit
}

// listFailures fills in the failures to simulate: each single host, and the sets of r hosts
// that Survives would try. It marks those after which the whole cluster lacks memory.
func (b *balancer) listFailures(r int) {
	order, used := make([]int, len(b.hosts)), make([]int64, len(b.hosts))
	var spare int64 // the most memory that could be free for restarts
	for h := range b.hosts {
		order[h], b.failures = h, append(b.failures, []int{h})
		spare += b.usableMiB(h)
		for _, v := range b.vmsOn[h] {
			if b.restartsElsewhere(v) && !b.cannotFailOver[v] {
				used[h] += int64(b.p.memoryMiB[v])
			}
			if !b.fixed[v] && (!b.restartsElsewhere(v) || b.cannotFailOver[v] || len(b.vms[v].Allowed) == 1) {
				spare += int64(b.p.memoryMiB[v]) // It could move to the failing host, and needs no room then.
			}
		}
	}
	if r > 1 && r < len(b.hosts) {
		set := slices.Clone(order[:r])
		slices.SortStableFunc(order, func(x, y int) int { return cmp.Compare(used[y], used[x]) })
		for more := true; more && len(b.failures) < len(b.hosts)+surviveCases; more = nextCombination(set, len(b.hosts)) {
			failed := make([]int, r)
			for i, k := range set {
				failed[i] = order[k]
			}
			slices.Sort(failed)
			b.failures = append(b.failures, failed)
		}
	}
	for _, failed := range b.failures {
		left := spare
		for _, h := range failed {
			left -= used[h] + b.usableMiB(h)
		}
		b.tooFull = append(b.tooFull, left < 0)
	}
}

func (b *balancer) usableMiB(h int) int64 {
	if b.hosts[h].Refuses != "" {
		return 0
	}
	return max(0, b.freeMiB[h])
}

// restartsElsewhere reports whether a VM's policy wants it restarted on another host.
func (b *balancer) restartsElsewhere(v int) bool {
	vm := &b.p.vms[v]
	return vm.Priority != haven.PriorityOff && (len(vm.Allowed) != 1 || vm.Allowed[0] != vm.Last || vm.AllowedWhy != "")
}

// findVMsWithoutFailover finds the VMs that fit no other host even if that is emptied, and the strict
// keep-apart groups without a spare host. They must not keep other VMs of their hosts from being helped.
func (b *balancer) findVMsWithoutFailover() {
	size := slices.Clone(b.freeMiB)
	for v, h := range b.hostOf {
		size[h] += int64(b.p.memoryMiB[v])
	}
	fits := func(v, h int) bool {
		return b.hosts[h].Refuses == "" && b.p.suited(v, h) && size[h] >= int64(b.p.memoryMiB[v])
	}
	for v := range b.vms {
		b.cannotFailOver = append(b.cannotFailOver, !slices.ContainsFunc(b.candidateHosts[v], func(h int) bool { return h != b.hostOf[v] && fits(v, h) }))
	}
	for g, members := range b.members {
		if group := b.p.groups[g]; !group.Apart || !group.Strict || b.misplacedMembers(g) > 0 {
			continue
		}
		if !slices.ContainsFunc(members, func(v int) bool {
			return slices.ContainsFunc(b.candidateHosts[v], func(h int) bool { return b.p.membersOnHost[h][g] == 0 && fits(v, h) })
		}) {
			for _, v := range members {
				b.cannotFailOver[v] = true
			}
		}
	}
}

// simulateAllFailures plans for every failure. It returns false if that takes too long, or if the outcome is
// worse than before, which may be nil.
func (b *balancer) simulateAllFailures(before *failoverPlan) (plan failoverPlan, ok bool) {
	limit := b.stepsUsed + assessSteps
	for f := range b.failures {
		l := b.simulateFailure(f)
		if b.stepsUsed > limit {
			return plan, false
		}
		if len(l.unplaced) == 0 {
			continue
		}
		if before != nil {
			if was := before.loss(f); len(was.unplaced) == 0 || l.deficit.count > was.deficit.count {
				return plan, false
			}
		}
		plan.losses = append(plan.losses, l)
	}
	return plan, before == nil || (b.unplacedNotIncreased(*before, plan, true) && b.unplacedNotIncreased(*before, plan, false))
}

func (p failoverPlan) loss(failure int) failureLoss {
	if i, ok := slices.BinarySearchFunc(p.losses, failure, func(l failureLoss, f int) int { return cmp.Compare(l.failure, f) }); ok {
		return p.losses[i]
	}
	return failureLoss{}
}

// unplacedNotIncreased reports whether after is no worse than before: for each priority, the number of
// unplaced VMs with at least that priority has not grown. It compares failures of one host
// if single is set, and otherwise failures of several.
func (b *balancer) unplacedNotIncreased(before, after failoverPlan, single bool) bool {
	ranks := func(p failoverPlan) (all []int) {
		for _, l := range p.losses {
			if single == (l.failure < len(b.hosts)) {
				for _, v := range l.unplaced {
					all = append(all, b.rank[v])
				}
			}
		}
		slices.Sort(all)
		return all
	}
	was := ranks(before)
	for i, rank := range ranks(after) {
		if i >= len(was) || rank < was[i] {
			return false
		}
	}
	return true
}

// simulateFailure simulates the failure with index f, with the same result as PlanFailure.
func (b *balancer) simulateFailure(f int) failureLoss {
	var down []int
	for _, h := range b.failures[f] {
		b.setFailed(h, "it has failed", -1)
		down = append(down, b.vmsOn[h]...)
	}
	down = slices.DeleteFunc(down, func(v int) bool { return !b.restartsElsewhere(v) })
	b.stepsUsed += 4 + len(down)
	l := failureLoss{failure: f}
	if !b.surelyFit(down) {
		b.plan(down, &l)
	}
	for _, h := range b.failures[f] {
		b.setFailed(h, b.hosts[h].Refuses, 1)
	}
	return l
}

func (b *balancer) setFailed(h int, refuses string, by int) {
	b.p.hosts[h].Refuses = refuses
	for _, v := range b.vmsOn[h] {
		for _, g := range b.p.groupsOf[v] {
			b.p.addGroupMembers(h, g, by)
		}
	}
}

// surelyFit reports whether each VM has more places than the VMs before it could take. The planner
// then places all, and need not be asked. In a large cluster that is the usual case.
func (b *balancer) surelyFit(down []int) bool {
	p, largest := b.p, uint64(1)
	for _, v := range down {
		if slices.ContainsFunc(p.groupsOf[v], func(g int) bool { return !p.groups[g].Apart }) {
			return false
		}
		largest = max(largest, p.memoryMiB[v])
	}
	for _, v := range down {
		wanted := 0
		for _, w := range down {
			if b.rank[w] < b.rank[v] || (b.rank[w] == b.rank[v] && p.memoryMiB[w] >= p.memoryMiB[v]) {
				wanted++
			}
		}
		b.stepsUsed += len(down) / 8
		for i := 0; i < len(b.candidateHosts[v]) && wanted > 0; i++ {
			b.stepsUsed++
			if h := b.candidateHosts[v][i]; p.obstacle(v, h) == noObstacle {
				if wanted--; len(p.groupsOf[v]) == 0 && p.limits.VCPURatio <= 0 {
					free := p.hosts[h].FreeFor(false) // Any of the other VMs can use this.
					wanted -= int((free - min(free, p.memoryMiB[v])) / largest)
				}
			}
		}
		if wanted > 0 {
			return false
		}
	}
	return true
}

// plan runs the planner for some VMs, notes the outcome in l, and takes the placements back.
func (b *balancer) plan(down []int, l *failureLoss) {
	p := b.plannerFor(down)
	p.run()
	b.stepsUsed += 40 + p.steps + len(down)*(20+2*len(p.hosts))
	for _, i := range slices.Backward(p.order) {
		v := down[i]
		if host := p.placed[i].Host; host != "" {
			p.unreserve(i, b.index[host])
			continue
		}
		if l.unplaced = append(l.unplaced, v); b.cannotFailOver[v] || b.tooFull[l.failure] {
			continue
		}
		missing := p.memoryMiB[i] // The hosts are now as they were at this VM's turn.
		for _, h := range b.candidateHosts[v] {
			if p.obstacle(i, h) == notEnoughRoom {
				missing = min(missing, p.memoryMiB[i]-min(p.memoryMiB[i], p.freeFor(i, h)))
			}
		}
		l.deficit = deficit{1, l.deficit.distance + int64(missing)}
		if l.failure < len(b.hosts) {
			l.deficit.count += surviveCases // One single failure outweighs all others.
		}
	}
}

// plannerFor returns a planner for some VMs that shares the hosts and groups with b.
func (b *balancer) plannerFor(down []int) *planner {
	p, n, hosts := *b.p, len(down), len(b.hosts)
	p.vms, p.order, p.memoryMiB, p.groupsOf = make([]PlanVM, n), make([]int, n), make([]uint64, n), make([][]int, n)
	p.placed, p.meetsRequirements, p.omitReasons = make([]Placement, n), nil, true
	for i, v := range down {
		p.vms[i], p.order[i], p.memoryMiB[i], p.groupsOf[i] = b.p.vms[v], i, b.p.memoryMiB[v], b.p.groupsOf[v]
		if b.p.meetsRequirements != nil {
			p.meetsRequirements = append(slices.Grow(p.meetsRequirements, (n-i)*hosts), b.p.meetsRequirements[v*hosts:(v+1)*hosts]...)
		}
		for _, g := range p.groupsOf[i] {
			b.down[g] = append(b.down[g], i)
		}
	}
	p.findKeepTogetherVMs(b.down)
	for _, groups := range p.groupsOf {
		for _, g := range groups {
			b.down[g] = b.down[g][:0]
		}
	}
	p.sort()
	return &p
}
