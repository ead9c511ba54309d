package vmrestart

import (
	"cmp"
	"slices"
)

const (
	// The beam grows by this factor with each pass, up to maxWidth.
	widthFactor, maxWidth = 4, 4096
	// maxMovesWithoutProgress is how many moves in a row the search tries without progress. The limit is
	// lower for placement rules, which have no deficit.distance to guide a long search.
	maxMovesWithoutProgress, maxRuleMovesWithoutProgress = 12, 3
	// maxTrials bounds the moves that are kept for one depth, and so the memory.
	maxTrials = 50_000
	// trialSteps is the cost, in steps, of keeping and sorting one tried move.
	trialSteps = 50
)

// trial is a node of the search tree: one simulated move, made after those of its ancestors.
type trial struct {
	parent       *trial // nil before the first move
	vm, from, to int
	depth        int
	key          uint64 // the same for the same moves in any order

	deficit deficit
	// What the moves cost: the change in rule violations, the busy targets and the memory to copy.
	strict, preferred int64
	busy              int
	mib               uint64

	plan failoverPlan // set once the move is known not to worsen it
}

func (t *trial) compareCost(o *trial) int {
	return cmp.Or(cmp.Compare(t.strict, o.strict), cmp.Compare(t.preferred, o.preferred), cmp.Compare(t.busy, o.busy), cmp.Compare(t.mib, o.mib))
}

// balanceSearch is a beam search for the moves of one goal. Its first pass is greedy. It then widens
// the beam until nothing is cut off, which makes it a breadth-first search, or its steps are used up.
type balanceSearch struct {
	*balancer
	goal      goal
	stepLimit int // of balancer.stepsUsed
	movesLeft int // the most moves

	best            *trial
	minProblemCount int64 // no trial can have a lower count
	// droppedTrials means that this pass dropped trials, and skippedMoves that some moves were not tried.
	droppedTrials, skippedMoves bool
}

// run returns the best moves that it finds, and whether there can be no better ones.
func (s *balanceSearch) run(plan failoverPlan) (best *trial, exhaustive bool) {
	root := &trial{plan: plan, deficit: s.totalDeficit(s.goal, plan)}
	idle := maxMovesWithoutProgress
	if s.goal == strictRules || s.goal == preferredRules {
		s.minProblemCount, idle = s.unavoidableViolations(s.goal == strictRules), maxRuleMovesWithoutProgress
	}
	s.best, s.droppedTrials = root, root.deficit.count > s.minProblemCount
	for width := 1; s.droppedTrials && width <= maxWidth && s.stepsUsed <= s.stepLimit; width *= widthFactor {
		s.droppedTrials, s.skippedMoves = false, false
		beam := []*trial{root}
		for depth := 1; len(beam) > 0 && (s.best.deficit.count > s.minProblemCount || depth <= s.best.depth); depth++ {
			if depth > min(s.movesLeft, s.best.depth+idle) {
				s.skippedMoves = true
				break
			}
			beam = s.keepBest(s.expand(beam), width)
		}
	}
	return s.best, !s.droppedTrials && !s.skippedMoves && s.stepsUsed <= s.stepLimit
}

// applyTrial makes the moves of a trial, and leave takes them back.
func (b *balancer) applyTrial(t *trial) {
	for ; t.parent != nil; t = t.parent {
		b.move(t.vm, t.to)
		b.fixed[t.vm] = true
	}
}

func (b *balancer) undoTrial(t *trial) {
	for ; t.parent != nil; t = t.parent {
		b.move(t.vm, t.from)
		b.fixed[t.vm] = false
	}
}

// expand tries one more move after each trial.
func (s *balanceSearch) expand(beam []*trial) (all []*trial) {
	for _, t := range beam {
		if s.stepsUsed > s.stepLimit || len(all) > maxTrials {
			s.skippedMoves = true
			break
		}
		s.applyTrial(t)
		focus := s.failuresToSimulate(t.plan)
		for v, h := range s.candidates(focus) {
			if s.stepsUsed > s.stepLimit {
				break
			}
			if next := s.try(t, focus, v, h); next != nil {
				all = append(all, next)
			}
		}
		s.undoTrial(t)
	}
	return all
}

// try rates a move. Of all failures it plans only for those in focus. It returns nil if the move
// breaks a rule that matters more than the goal.
func (s *balanceSearch) try(parent *trial, focus []failureLoss, v, to int) *trial {
	t := *parent
	t.parent, t.vm, t.from, t.to, t.depth = parent, v, s.hostOf[v], to, parent.depth+1
	t.key, t.mib = t.key+scramble(uint64(v*len(s.hosts)+to+1)), t.mib+s.p.memoryMiB[v]
	if s.tooBusy(v, to) {
		t.busy++
	}
	s.stepsUsed += trialSteps
	strict, preferred, load := s.violations(v, true), s.violations(v, false), s.overload(t.from)
	s.move(v, to)
	defer s.move(v, t.from)
	strict, preferred = s.violations(v, true)-strict, s.violations(v, false)-preferred
	if strict > 0 || (preferred > 0 && s.goal == relieveLoad) {
		return nil
	}
	t.strict, t.preferred = t.strict+strict, t.preferred+preferred
	switch s.goal {
	case surviveFailures:
		for _, l := range focus {
			t.deficit = t.deficit.minus(l.deficit).plus(s.simulateFailure(l.failure).deficit)
		}
	case strictRules:
		t.deficit.count += strict
	case preferredRules:
		t.deficit.count += preferred
	default:
		t.deficit = t.deficit.minus(load).plus(s.overload(t.from))
	}
	return &t
}

// keepBest returns the most promising trials whose last move does not worsen the failover plan.
func (s *balanceSearch) keepBest(all []*trial, width int) (beam []*trial) {
	slices.SortStableFunc(all, func(a, b *trial) int {
		if a.deficit != b.deficit {
			return cmp.Or(cmp.Compare(a.deficit.count, b.deficit.count), cmp.Compare(a.deficit.distance, b.deficit.distance))
		}
		return a.compareCost(b)
	})
	kept := map[uint64]bool{}
	for i, t := range all {
		if kept[t.key] {
			continue
		}
		if len(beam) == width || (i > 0 && s.stepsUsed > s.stepLimit) {
			s.droppedTrials = true
			break
		}
		s.applyTrial(t)
		plan, ok := s.simulateAllFailures(&t.parent.plan)
		s.undoTrial(t)
		if !ok {
			continue
		}
		if t.plan = plan; s.goal == surviveFailures {
			t.deficit = s.totalDeficit(surviveFailures, plan)
		}
		if cmp.Or(cmp.Compare(t.deficit.count, s.best.deficit.count), cmp.Compare(t.depth, s.best.depth), t.compareCost(s.best)) < 0 {
			s.best = t
		}
		if s.best.deficit.count == s.minProblemCount && t.depth >= s.best.depth {
			return nil
		}
		kept[t.key], beam = true, append(beam, t)
	}
	return beam
}

// scramble is the finalizer of SplitMix64.
func scramble(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
