package vmrestart

import (
	"cmp"
	"iter"
	"slices"
)

const (
	// allMovesUpTo is the largest product of VMs and hosts for which every move is tried. Above it,
	// only VMs near a problem are tried, each on a few hosts.
	allMovesUpTo = 1000
	// focusHosts bounds the product of the hosts and the failures by which a move is rated.
	focusHosts = 100
	// nearHosts is on how many hosts the search tries to make room for a VM.
	nearHosts = 3
)

// failuresToSimulate selects the host failures that are simulated to rate a move, because simulating all
// would be too slow. It prefers failures of single hosts, and then those that lack the least memory.
func (s *balanceSearch) failuresToSimulate(plan failoverPlan) []failureLoss {
	if s.goal != surviveFailures {
		return nil
	}
	open := slices.DeleteFunc(slices.Clone(plan.losses), func(l failureLoss) bool { return l.deficit.count == 0 })
	slices.SortStableFunc(open, func(a, b failureLoss) int {
		return cmp.Or(cmp.Compare(b.deficit.count, a.deficit.count), cmp.Compare(a.deficit.distance, b.deficit.distance))
	})
	if most := max(2, focusHosts/len(s.hosts)); len(open) > most {
		open, s.skippedMoves = open[:most], true
	}
	return open
}

// candidates yields the moves to try, as VM and target. Of targets that are otherwise equal, the
// first one wins, so the least busy comes first.
func (s *balanceSearch) candidates(focus []failureLoss) iter.Seq2[int, int] {
	small := len(s.vms)*len(s.hosts) <= allMovesUpTo
	s.skippedMoves = s.skippedMoves || !small
	return func(yield func(v, h int) bool) {
		for _, v := range s.candidateVMs(focus, small) {
			if s.stepsUsed > s.stepLimit {
				return
			}
			if s.fixed[v] || (s.goal == relieveLoad && s.vms[v].MovedRecently) {
				continue
			}
			targets := s.hostsFor(v, func(h int) bool { return s.accepts(s.goal, v, h) })
			if !small && len(targets) > 0 {
				targets = s.likelyTargets(v, targets, focus)
			}
			slices.SortFunc(targets, s.compareLoad)
			for _, h := range slices.Compact(targets) {
				if !yield(v, h) {
					return
				}
			}
		}
	}
}

func (b *balancer) hostsFor(v int, ok func(h int) bool) []int {
	b.stepsUsed += len(b.candidateHosts[v])
	return slices.DeleteFunc(slices.Clone(b.candidateHosts[v]), func(h int) bool { return !ok(h) })
}

func (b *balancer) compareLoad(x, y int) int {
	band := func(h int) int { return b.hosts[h].MilliCPU / max(1, b.hosts[h].CPUs*10*loadBand) }
	return cmp.Or(cmp.Compare(band(x), band(y)), b.compareRoom(x, y))
}

// compareRoom puts the host with more free memory first.
func (b *balancer) compareRoom(x, y int) int {
	return cmp.Or(cmp.Compare(b.freeMiB[y], b.freeMiB[x]), cmp.Compare(x, y))
}

// likelyTargets returns the least busy host, the emptiest and the fullest of those that suit the VM's rules
// best, and the hosts whose failure is in focus.
func (b *balancer) likelyTargets(v int, all []int, focus []failureLoss) (some []int) {
	b.stepsUsed += 2 * len(all)
	var best []int
	fewest := 0
	for _, h := range all {
		if slices.ContainsFunc(focus, func(l failureLoss) bool { return slices.Contains(b.failures[l.failure], h) }) {
			some = append(some, h)
		}
		if n := b.preferenceViolations(v, h); best == nil || n < fewest {
			best, fewest = append(best[:0], h), n
		} else if n == fewest {
			best = append(best, h)
		}
	}
	return append(some, slices.MinFunc(best, b.compareLoad), slices.MinFunc(best, b.compareRoom), slices.MaxFunc(best, b.compareRoom))
}

// preferenceViolations counts the preferences, for groups and for hosts, that a VM would violate on a host.
func (b *balancer) preferenceViolations(v, h int) int {
	n := b.p.preferredRuleViolations(v, h)
	if hosts := b.vms[v].Preferred; len(hosts) > 0 && !slices.Contains(hosts, b.hosts[h].ID) {
		n++
	}
	return n
}

// candidateVMs returns the VMs whose moves might serve the goal.
func (s *balanceSearch) candidateVMs(focus []failureLoss, small bool) (vms []int) {
	s.stepsUsed += len(s.vms) / 4
	switch {
	case s.goal == relieveLoad:
		for h := range s.hosts {
			if s.overload(h).count > 0 {
				vms = append(vms, s.vmsOn[h]...)
			}
		}
	case small:
		return s.p.order
	case s.goal == surviveFailures:
		for _, l := range focus {
			for _, h := range s.failures[l.failure] {
				vms = append(vms, s.vmsOn[h]...)
			}
			for _, v := range l.unplaced {
				vms = append(vms, s.blockingVMs(v)...)
			}
		}
	default:
		for v := 0; v < len(s.vms) && s.stepsUsed <= s.stepLimit; v++ {
			if !s.fixed[v] && s.violations(v, s.goal == strictRules) > 0 {
				vms = append(vms, v)
			}
		}
		for _, v := range vms[:min(len(vms), nearHosts)] {
			vms = append(vms, s.blockingVMs(v)...)
		}
	}
	slices.Sort(vms)
	return slices.Compact(vms)
}

// blockingVMs returns the VMs of the hosts that come closest to having room for a VM.
func (s *balanceSearch) blockingVMs(v int) (vms []int) {
	hosts := s.hostsFor(v, func(h int) bool {
		switch {
		case h == s.hostOf[v], s.hosts[h].Refuses != "", !s.p.suited(v, h): // Room there would be of no use to the VM.
			return false
		case s.goal == preferredRules && s.preferenceViolations(v, h) != 0: // The move would not meet the goal.
			return false
		default: // Only a VM that may move can make room.
			return slices.ContainsFunc(s.vmsOn[h], func(w int) bool { return !s.fixed[w] })
		}
	})
	s.stepsUsed += 4 * len(hosts)
	// A host that has room already may be taken by another VM, so it is what is left over that counts.
	need := int64(max(1, s.p.memoryMiB[v]))
	slices.SortFunc(hosts, func(x, y int) int {
		return cmp.Or(cmp.Compare(s.freeMiB[y]%need, s.freeMiB[x]%need), cmp.Compare(x, y))
	})
	for _, h := range hosts[:min(len(hosts), nearHosts)] {
		vms = append(vms, s.vmsOn[h]...)
	}
	return vms
}
