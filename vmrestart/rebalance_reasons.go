package vmrestart

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// commit applies the moves of a trial permanently, and returns them with their reasons.
func (b *balancer) commit(g goal, last *trial) []Move {
	path := make([]*trial, last.depth)
	for t := last; t.parent != nil; t = t.parent {
		path[t.depth-1] = t
	}
	moves := make([]Move, len(path))
	for i, t := range path {
		m := Move{VM: b.vms[t.vm].ID, From: b.hosts[t.from].ID, To: b.hosts[t.to].ID, Goal: GoalRule}
		switch {
		case g == surviveFailures:
			m.Goal = GoalFailover
			for _, l := range t.parent.plan.losses {
				if m.Why == "" && l.deficit.count > t.plan.loss(l.failure).deficit.count {
					l.unplaced = slices.DeleteFunc(slices.Clone(l.unplaced), func(v int) bool { return b.cannotFailOver[v] })
					m.Why = b.describeLoss(l)
				}
			}
		case g == relieveLoad:
			m.Goal, m.Why = GoalLoad, b.describeLoad(t.from)
		case t.deficit.count < t.parent.deficit.count:
			m.Why = b.describeRule(t.vm, g == strictRules)
		}
		moves[i], b.fixed[t.vm] = m, true
		b.move(t.vm, t.to)
	}
	for i := len(moves) - 2; i >= 0; i-- { // A move that solves nothing by itself prepares the next.
		moves[i].Why = cmp.Or(moves[i].Why, moves[i+1].Why)
	}
	return moves
}

func (b *balancer) describeLoss(l failureLoss) string {
	var hosts []haven.HostID
	for _, h := range b.failures[l.failure] {
		hosts = append(hosts, b.hosts[h].ID)
	}
	var names []string
	for _, v := range slices.Backward(l.unplaced) {
		names = append(names, clip(b.p.name(v)))
	}
	return fmt.Sprintf("if %s failed, %s would find no host", plain.List(hosts), plain.JoinAtMost(names, 3))
}

func (b *balancer) describeLoad(h int) string {
	host := &b.hosts[h]
	if b.lacksMemory(h) {
		return fmt.Sprintf("%s is short of memory", host.ID)
	}
	return fmt.Sprintf("%s uses %d %% of its CPUs", host.ID, min(100, host.MilliCPU/max(1, host.CPUs*10)))
}

// describeRule names a strict or a preferred rule of a VM that is broken, if any.
func (b *balancer) describeRule(v int, strict bool) string {
	if b.misplaced(v, strict) {
		if strict {
			return clip(b.p.name(v)) + " is not on one of its allowed hosts"
		}
		return clip(b.p.name(v)) + " is not on one of its preferred hosts"
	}
	for _, g := range b.p.groupsOf[v] {
		switch group, here := b.p.groups[g], b.p.membersOnHost[b.hostOf[v]][g]; {
		case group.Strict != strict:
		case group.Apart && here > 1:
			return fmt.Sprintf("VMs of anti-affinity group %s share %s", clip(group.Name), b.hosts[b.hostOf[v]].ID)
		case !group.Apart && here < len(b.members[g]):
			return fmt.Sprintf("the VMs of affinity group %s are on different hosts", clip(group.Name))
		}
	}
	return ""
}

// remainingProblems describes the first few problems, and counts the others.
func (b *balancer) remainingProblems(plan failoverPlan) (all []string) {
	seen := map[string]bool{"": true}
	add := func(text string) {
		if !seen[text] {
			seen[text], all = true, append(all, text)
		}
	}
	for _, l := range plan.losses {
		text := b.describeLoss(l)
		if b.tooFull[l.failure] {
			text += ": the other hosts have too little memory in total"
		}
		add(text)
	}
	for v := range b.vms {
		add(b.describeRule(v, true))
		add(b.describeRule(v, false))
	}
	for h := range b.hosts {
		if b.lacksCPU(h) || b.lacksMemory(h) {
			add(b.describeLoad(h))
		}
	}
	if more := len(all) - maxReasons; more > 0 {
		all = append(all[:maxReasons], "and "+plain.Count(more, "more problem"))
	}
	return all
}
