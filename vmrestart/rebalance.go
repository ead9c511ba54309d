package vmrestart

import (
	"errors"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// CPU thresholds of Rebalance, in percent. The gaps between them keep VMs from moving back and forth.
const (
	OverloadedPercent = 85
	relievedPercent   = 80
	targetPercent     = 75
)

const (
	// maxMoves is the most moves in one proposal.
	maxMoves = 32
	// goalSteps bounds the search for each goal, and assessSteps one pass over all failures. A step
	// is about one look at a host for a VM.
	goalSteps   = 20_000_000
	assessSteps = 200_000_000
)

// BalanceHost is a host and its load. Its groups are counted from the VMs.
type BalanceHost struct {
	PlanHost
	// OvercommitMiB is the memory that must leave the host before FreeMiB rises above 0.
	OvercommitMiB uint64
	// OtherVMsMiB is the memory of its VMs that are not in Balance.VMs.
	OtherVMsMiB uint64
	// Measured is set if the fields below are known. Bounded is set instead if VMs have arrived or left since the
	// measurement. MilliCPU and SpareMiB then assume that the new ones use all that they have.
	Measured, Bounded bool
	// MilliCPU is its CPU use, with that of its VMs, in thousandths of one CPU.
	MilliCPU int
	// SpareMiB is the unused memory beyond what the host needs to work well. It may be negative.
	SpareMiB int64
	// CPUPressure and MemoryPressure are set if it has been short of these for long.
	CPUPressure, MemoryPressure bool
}

// BalanceVM is a running VM. Last is its host.
type BalanceVM struct {
	PlanVM
	MilliCPU int
	// A Fixed VM is not moved. One that MovedRecently is not moved because of load.
	Fixed, MovedRecently bool
	// NoFailback means that it is not moved just to be on a preferred host.
	NoFailback bool
	// NoSpread means that it is not moved just to spread the VMs evenly.
	NoSpread bool
	// ReturnsTo lists the hosts to one of which a Fixed VM is going to migrate back.
	ReturnsTo []haven.HostID
	// NoTarget maps hosts on which it could restart, but to which it must not migrate, to the reason.
	NoTarget map[haven.HostID]string
}

// Balance is a cluster as Rebalance sees it.
type Balance struct {
	Hosts  []BalanceHost
	VMs    []BalanceVM
	Limits PlanLimits
	// Failures is how many hosts may fail at once. Single failures always count.
	Failures int
}

// MoveGoal is what a move is for.
type MoveGoal string

// The goals, most important first.
const (
	GoalFailover MoveGoal = "failover"
	GoalRule     MoveGoal = "rule"
	GoalLoad     MoveGoal = "load"
	GoalSpread   MoveGoal = "spread"
)

// Move is a live migration.
type Move struct {
	VM       haven.VMID
	From, To haven.HostID
	Goal     MoveGoal
	Why      string
}

// Proposal is the result of Rebalance.
type Proposal struct {
	// Moves are to be made in this order, one at a time.
	Moves []Move
	// Remaining describes the problems that are left after them.
	Remaining []string
	// Exhaustive is set if no search was cut short. No fewer moves would then do as much for failovers.
	Exhaustive bool
}

// Rebalance proposes the fewest moves that make host failures survivable, then those that repair
// placement rules, then those that relieve overloaded hosts. Among equally few it takes those
// with the least memory. Last, it spreads the VMs evenly. It moves a VM at most once, is deterministic,
// and does a bounded amount of work.
//
// No single move worsens the failover plan: each failure that was survived still is, and the number
// of VMs of any priority or above that would find no host does not grow. So the moves can stop anywhere.
// Each goal is reached without harm to those before it, so steady load ends in no moves.
func Rebalance(c Balance) Proposal { return newBalancer(c).propose() }

var errTooLarge = errors.New("the cluster is too large and too full to check every host failure")

func (b *balancer) propose() Proposal {
	plan, ok := b.simulateAllFailures(nil)
	if !ok {
		return Proposal{Remaining: []string{errTooLarge.Error()}}
	}
	out := Proposal{Exhaustive: true}
	for g := range spreadEvenly {
		s := balanceSearch{balancer: b, goal: g, stepLimit: b.stepsUsed + goalSteps, movesLeft: maxMoves - len(out.Moves)}
		best, exhaustive := s.run(plan)
		out.Moves = append(out.Moves, b.commit(g, best)...)
		plan, out.Exhaustive = best.plan, out.Exhaustive && exhaustive
	}
	spread, plan := newSpreader(b).run(plan, maxMoves-len(out.Moves))
	out.Moves = append(out.Moves, spread...)
	out.Remaining = b.remainingProblems(plan)
	return out
}

// CheckMove returns why a move that Rebalance proposed earlier must not be made now.
func (c Balance) CheckMove(m Move) error {
	b := newBalancer(c)
	v := slices.IndexFunc(b.vms, func(vm BalanceVM) bool { return vm.ID == m.VM && vm.Last == m.From })
	to, known := b.index[m.To]
	switch {
	case v < 0:
		return fmt.Errorf("it no longer runs on %s", m.From)
	case !known:
		return fmt.Errorf("%s has left the cluster", m.To)
	case b.vms[v].NoTarget[m.To] != "":
		return fmt.Errorf("%s: %s", m.To, b.vms[v].NoTarget[m.To])
	case b.fixed[v]:
		return errors.New("it or its host is not ready for a migration")
	}
	if o := b.p.obstacle(v, to); o != noObstacle {
		return fmt.Errorf("%s: %s", m.To, b.p.reason(v, to, o))
	}
	g := surviveFailures
	switch {
	case m.Goal == GoalLoad:
		g = relieveLoad
	case m.Goal == GoalSpread:
		g = spreadEvenly
		if err := newSpreader(b).check(v, to); err != nil {
			return err
		}
	case m.Goal == GoalRule && b.totalDeficit(strictRules, failoverPlan{}).count <= b.unavoidableViolations(true):
		g = preferredRules // No strict rule is left to repair, and only that justifies a busy target.
	}
	if g >= relieveLoad && b.hosts[to].Bounded { // Otherwise each move would wait for the measurement of the one before.
		b.hosts[to].Measured = true
	}
	if !b.accepts(g, v, to) {
		return fmt.Errorf("%s is too busy or unstable, or its load is not measured yet", m.To)
	}
	before, ok := b.simulateAllFailures(nil)
	if !ok {
		return errTooLarge
	}
	b.move(v, to)
	if _, ok := b.simulateAllFailures(&before); !ok {
		return errors.New("fewer VMs would then survive a host failure")
	}
	return nil
}
