package vmrestart

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// The last goal of Rebalance is an even spread. A host's share is the memory of its VMs, divided by all the memory
// that it has for VMs. Shares come from definitions and not from measurements, and each move lowers the sum of
// share × memory over all hosts. So no series of these moves returns to where it began.

const (
	// Two hosts are uneven if one has at most unevenRatio of the other's share. Both are then evened out with all
	// hosts, down to evenRatio. The gap between the two keeps small changes from causing migrations.
	unevenRatio = 0.75
	evenRatio   = 0.9
)

// spreader is the search for the moves that even out the hosts' shares.
type spreader struct {
	*balancer
	// usedMiB leaves out the VMs that are about to return to another host.
	usedMiB, sizeMiB []float64
	awaitsVMs        []bool // for each host: VMs are to return to it
	wasUneven        []bool // for each host: it took part in a move between uneven hosts
}

// spreadMove is a move that the spreader considers. gain is by how much it lowers the sum of share × memory.
type spreadMove struct {
	vm, to int
	gain   float64
}

func newSpreader(b *balancer) *spreader {
	n := len(b.hosts)
	s := &spreader{balancer: b, usedMiB: make([]float64, n), sizeMiB: make([]float64, n), awaitsVMs: make([]bool, n), wasUneven: make([]bool, n)}
	for h := range b.hosts {
		s.usedMiB[h] = float64(b.hosts[h].OtherVMsMiB)
		s.sizeMiB[h] = s.usedMiB[h] + float64(b.freeMiB[h])
	}
	for v, h := range b.hostOf {
		returns := false
		for _, id := range b.vms[v].ReturnsTo {
			if home, known := b.index[id]; known && b.hosts[home].Refuses == "" {
				s.awaitsVMs[home] = true
				returns = true
			}
		}
		s.sizeMiB[h] += s.mib(v)
		if !returns {
			s.usedMiB[h] += s.mib(v)
		}
	}
	return s
}

func (s *spreader) mib(v int) float64 { return float64(s.p.memoryMiB[v]) }

func (s *spreader) shareWith(h int, moreMiB float64) float64 {
	return (s.usedMiB[h] + moreMiB) / max(1, s.sizeMiB[h])
}

func (s *spreader) share(h int) float64 { return s.shareWith(h, 0) }

// run makes up to limit moves, and returns them with the failover plan after them.
func (s *spreader) run(plan failoverPlan, limit int) (moves []Move, _ failoverPlan) {
	stepLimit := s.stepsUsed + goalSteps
	for len(moves) < limit {
		next, after, found := s.nextMove(plan, stepLimit)
		if !found {
			break
		}
		moves = append(moves, s.commit(next))
		plan = after
	}
	return moves, plan
}

// nextMove returns the best move away from the fullest host that has one, and the failover plan after it.
func (s *spreader) nextMove(plan failoverPlan, stepLimit int) (_ spreadMove, after failoverPlan, found bool) {
	byShare := make([]int, len(s.hosts))
	for h := range byShare {
		byShare[h] = h
	}
	slices.SortStableFunc(byShare, func(x, y int) int { return cmp.Compare(s.share(x), s.share(y)) })
	for _, from := range slices.Backward(byShare) {
		for _, m := range s.movesFrom(from, byShare) {
			s.move(m.vm, m.to)
			after, found = s.simulateAllFailures(&plan)
			s.move(m.vm, from)
			if found || s.stepsUsed > stepLimit {
				return m, after, found
			}
		}
		if s.stepsUsed > stepLimit {
			break
		}
	}
	return spreadMove{}, plan, false
}

// movesFrom returns the moves of a host's VMs to the emptiest hosts that may take them, best first.
func (s *spreader) movesFrom(from int, byShare []int) (all []spreadMove) {
	for _, v := range slices.Clone(s.vmsOn[from]) { // keepsRules changes that list for a moment.
		if s.fixed[v] || s.vms[v].NoSpread {
			continue
		}
		targets := 0
		for _, to := range byShare {
			if targets == nearHosts || s.share(to) > evenRatio*s.share(from) {
				break
			}
			s.stepsUsed++
			due := s.wasUneven[from] || s.wasUneven[to] || s.uneven(from, to)
			gain := s.gain(v, to)
			helps := due && gain > 0 && !s.awaitsVMs[to]
			if helps && s.accepts(spreadEvenly, v, to) && s.keepsRules(v, to) {
				all = append(all, spreadMove{v, to, gain})
				targets++
			}
		}
	}
	slices.SortStableFunc(all, func(x, y spreadMove) int {
		return cmp.Or(cmp.Compare(y.gain, x.gain), cmp.Compare(s.moveCost(x.vm), s.moveCost(y.vm)))
	})
	return all
}

// moveCost ranks the VMs whose moves gain the same: the smaller one goes, unless it has just migrated.
func (s *spreader) moveCost(v int) float64 {
	if s.vms[v].MovedRecently {
		return s.mib(v) + s.sizeMiB[s.hostOf[v]]
	}
	return s.mib(v)
}

func (s *spreader) uneven(from, to int) bool { return s.share(to) <= unevenRatio*s.share(from) }

// gain rates a move. It is 0 for one that empties its host, or that mostly turns the difference around.
func (s *spreader) gain(v, to int) float64 {
	from, mib := s.hostOf[v], s.mib(v)
	before := s.share(from) - s.share(to)
	after := s.shareWith(from, -mib) - s.shareWith(to, mib)
	if before <= 0 || after < -before/2 || s.usedMiB[from] <= mib {
		return 0
	}
	return mib * (before + after)
}

// keepsRules reports whether each of a VM's rules, strict or preferred, holds at least as well after a move.
func (s *spreader) keepsRules(v, to int) bool {
	from, preferred := s.hostOf[v], s.vms[v].Preferred
	if slices.Contains(preferred, s.hosts[from].ID) && !slices.Contains(preferred, s.hosts[to].ID) {
		return false
	}
	for _, g := range s.p.groupsOf[v] {
		misplaced, zoneMates := s.misplacedMembers(g), s.zoneMates(v, g)
		s.move(v, to)
		worse := s.misplacedMembers(g) > misplaced || s.zoneMates(v, g) > zoneMates
		s.move(v, from)
		if worse {
			return false
		}
	}
	return true
}

// zoneMates counts the other members of a VM's keep-apart group in the VM's zone.
func (s *spreader) zoneMates(v, g int) int {
	zone := s.p.zone[s.hostOf[v]]
	if zone < 0 || !s.p.groups[g].Apart {
		return 0
	}
	return s.p.membersInZone[zone][g] - 1
}

func (s *spreader) commit(m spreadMove) Move {
	from := s.hostOf[m.vm]
	move := Move{VM: s.vms[m.vm].ID, From: s.hosts[from].ID, To: s.hosts[m.to].ID, Goal: GoalSpread}
	move.Why = fmt.Sprintf("VMs have %s of the memory of %s, and %s of that of %s", percent(s.share(from)), move.From, percent(s.share(m.to)), move.To)
	if s.uneven(from, m.to) {
		s.wasUneven[from] = true
		s.wasUneven[m.to] = true
	}
	s.usedMiB[from] -= s.mib(m.vm)
	s.usedMiB[m.to] += s.mib(m.vm)
	s.fixed[m.vm] = true
	s.move(m.vm, m.to)
	return move
}

// percent formats a share, with a decimal place if it is small.
func percent(share float64) string {
	if share > 0 && share < 0.1 {
		return fmt.Sprintf("%.1f %%", 100*share)
	}
	return fmt.Sprintf("%.0f %%", 100*share)
}

// check returns why a move that was proposed for an even spread no longer serves it.
func (s *spreader) check(v, to int) error {
	switch {
	case s.awaitsVMs[to]:
		return fmt.Errorf("other VMs are to return to %s first", s.hosts[to].ID)
	case !s.keepsRules(v, to):
		return errors.New("the migration would go against one of its placement rules")
	case s.gain(v, to) == 0:
		return errors.New("the migration would no longer spread the VMs more evenly")
	}
	return nil
}
