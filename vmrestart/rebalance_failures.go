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
	failure int
	left    []int // the VMs that find no host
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
		spare += b.usable(h)
		for _, v := range b.on[h] {
			if b.restarts(v) && !b.hopeless[v] {
				used[h] += int64(b.p.need[v])
			}
			if !b.fixed[v] && (!b.restarts(v) || b.hopeless[v] || len(b.vms[v].Allowed) == 1) {
				spare += int64(b.p.need[v]) // It could move to the failing host, and needs no room then.
			}
		}
	}
	if r > 1 && r < len(b.hosts) {
		set := slices.Clone(order[:r])
		slices.SortStableFunc(order, func(x, y int) int { return cmp.Compare(used[y], used[x]) })
		for more := true; more && len(b.failures) < len(b.hosts)+surviveCases; more = next(set, len(b.hosts)) {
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
			left -= used[h] + b.usable(h)
		}
		b.tooFull = append(b.tooFull, left < 0)
	}
}

func (b *balancer) usable(h int) int64 {
	if b.hosts[h].Refuses != "" {
		return 0
	}
	return max(0, b.freeMiB[h])
}

// restarts reports whether a VM's policy wants it restarted on another host.
func (b *balancer) restarts(v int) bool {
	vm := &b.p.vms[v]
	return vm.Priority != haven.PriorityOff && (len(vm.Allowed) != 1 || vm.Allowed[0] != vm.Last || vm.AllowedWhy != "")
}

// findHopeless finds the VMs that fit no other host even if that is emptied, and the strict
// keep-apart groups without a spare host. They must not keep other VMs of their hosts from being helped.
func (b *balancer) findHopeless() {
	size := slices.Clone(b.freeMiB)
	for v, h := range b.at {
		size[h] += int64(b.p.need[v])
	}
	fits := func(v, h int) bool {
		return b.hosts[h].Refuses == "" && b.p.suited(v, h) && size[h] >= int64(b.p.need[v])
	}
	for v := range b.vms {
		b.hopeless = append(b.hopeless, !slices.ContainsFunc(b.options[v], func(h int) bool { return h != b.at[v] && fits(v, h) }))
	}
	for g, members := range b.members {
		if group := b.p.groups[g]; !group.Apart || !group.Strict || b.strays(g) > 0 {
			continue
		}
		if !slices.ContainsFunc(members, func(v int) bool {
			return slices.ContainsFunc(b.options[v], func(h int) bool { return b.p.here[h][g] == 0 && fits(v, h) })
		}) {
			for _, v := range members {
				b.hopeless[v] = true
			}
		}
	}
}

// assess plans for every failure. It returns false if that takes too long, or if the outcome is
// worse than before, which may be nil.
func (b *balancer) assess(before *failoverPlan) (plan failoverPlan, ok bool) {
	limit := b.spent + assessSteps
	for f := range b.failures {
		l := b.fail(f)
		if b.spent > limit {
			return plan, false
		}
		if len(l.left) == 0 {
			continue
		}
		if before != nil {
			if was := before.loss(f); len(was.left) == 0 || l.deficit.count > was.deficit.count {
				return plan, false
			}
		}
		plan.losses = append(plan.losses, l)
	}
	return plan, before == nil || b.noMoreLeft(*before, plan, true) && b.noMoreLeft(*before, plan, false)
}

func (p failoverPlan) loss(failure int) failureLoss {
	if i, ok := slices.BinarySearchFunc(p.losses, failure, func(l failureLoss, f int) int { return cmp.Compare(l.failure, f) }); ok {
		return p.losses[i]
	}
	return failureLoss{}
}

// noMoreLeft reports whether after is no worse than before: for each priority, the number of
// unplaced VMs with at least that priority has not grown. It compares failures of one host
// if single is set, and otherwise failures of several.
func (b *balancer) noMoreLeft(before, after failoverPlan, single bool) bool {
	ranks := func(p failoverPlan) (all []int) {
		for _, l := range p.losses {
			if single == (l.failure < len(b.hosts)) {
				for _, v := range l.left {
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

// fail simulates the failure with index f, with the same result as PlanFailure.
func (b *balancer) fail(f int) failureLoss {
	var down []int
	for _, h := range b.failures[f] {
		b.setFailed(h, "it has failed", -1)
		down = append(down, b.on[h]...)
	}
	down = slices.DeleteFunc(down, func(v int) bool { return !b.restarts(v) })
	b.spent += 4 + len(down)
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
	for _, v := range b.on[h] {
		for _, g := range b.p.member[v] {
			b.p.count(h, g, by)
		}
	}
}

// surelyFit reports whether each VM has more places than the VMs before it could take. The planner
// then places all, and need not be asked. In a large cluster that is the usual case.
func (b *balancer) surelyFit(down []int) bool {
	p, largest := b.p, uint64(1)
	for _, v := range down {
		if slices.ContainsFunc(p.member[v], func(g int) bool { return !p.groups[g].Apart }) {
			return false
		}
		largest = max(largest, p.need[v])
	}
	for _, v := range down {
		wanted := 0
		for _, w := range down {
			if b.rank[w] < b.rank[v] || b.rank[w] == b.rank[v] && p.need[w] >= p.need[v] {
				wanted++
			}
		}
		b.spent += len(down) / 8
		for i := 0; i < len(b.options[v]) && wanted > 0; i++ {
			b.spent++
			if h := b.options[v][i]; p.obstacle(v, h) == free {
				if wanted--; len(p.member[v]) == 0 && p.limits.VCPURatio <= 0 {
					wanted -= int((p.hosts[h].FreeMiB - p.need[v]) / largest)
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
	b.spent += 40 + p.steps + len(down)*(20+2*len(p.hosts))
	for _, i := range slices.Backward(p.order) {
		v := down[i]
		if host := p.placed[i].Host; host != "" {
			p.take(i, b.index[host])
			continue
		}
		if l.left = append(l.left, v); b.hopeless[v] || b.tooFull[l.failure] {
			continue
		}
		missing := p.need[i] // The hosts are now as they were at this VM's turn.
		for _, h := range b.options[v] {
			if p.obstacle(i, h) == short {
				missing = min(missing, p.need[i]-min(p.need[i], p.hosts[h].FreeMiB))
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
	p.vms, p.order, p.need, p.member = make([]PlanVM, n), make([]int, n), make([]uint64, n), make([][]int, n)
	p.placed, p.suits, p.silent = make([]Placement, n), nil, true
	for i, v := range down {
		p.vms[i], p.order[i], p.need[i], p.member[i] = b.p.vms[v], i, b.p.need[v], b.p.member[v]
		if b.p.suits != nil {
			p.suits = append(slices.Grow(p.suits, (n-i)*hosts), b.p.suits[v*hosts:(v+1)*hosts]...)
		}
		for _, g := range p.member[i] {
			b.down[g] = append(b.down[g], i)
		}
	}
	p.findMates(b.down)
	for _, groups := range p.member {
		for _, g := range groups {
			b.down[g] = b.down[g][:0]
		}
	}
	p.sort()
	return &p
}
