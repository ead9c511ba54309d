package master

import (
	"cmp"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// Assessments holds whether each VM could fail over. It is immutable.
type Assessments map[haven.VMID]hostcheck.Assessment

// Assessed returns the result of the latest round; nil before the first, and without a master term.
func (m *Term) Assessed() Assessments {
	if m == nil {
		return nil
	}
	if all := m.assessments.Load(); all != nil {
		return *all
	}
	return nil
}

// Assess assesses all VMs now, with the answers that hosts have given so far.
func (m *Term) Assess(s *ledger.State, at ledger.Position, hosts map[haven.HostID]recovery.HostView) Assessments {
	return m.survey.Assess(s, at, hosts)
}

// Describe adds to the view of a protected VM whether it could fail over.
func (all Assessments) Describe(v *client.VM) {
	if all == nil || v.Desired != string(ledger.DesiredRunning) {
		return
	}
	found := all[v.VM]
	v.Failover, v.FailoverProblems = cmp.Or(found.State, client.FailoverUnchecked), found.Problems
	v.StorageProblem, v.StorageFix = found.OwnStorage.Problem, found.OwnStorage.Fix
	if found.LocalDisk != "" && len(v.Obstacles) == 0 {
		v.Obstacles = []haven.Obstacle{{Reason: haven.ObstacleLocalDisk, Device: found.LocalDisk, Why: "no other host can read it"}}
	}
}

// Summarize adds the problems of all VMs to a capacity result, the worst first.
func (all Assessments) Summarize(c *client.Capacity) {
	c.Problems, c.Stuck, c.Unchecked = nil, 0, 0
	for _, found := range all {
		c.Problems = append(c.Problems, found.Problems...)
		switch found.State {
		case client.FailoverBlocked:
			c.Stuck++
		case client.FailoverUnchecked:
			c.Unchecked++
		case client.FailoverReady, client.FailoverOff:
		}
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortFunc(c.Problems, func(p, q client.FailoverProblem) int {
		return cmp.Or(rank[p.Stuck]-rank[q.Stuck], strings.Compare(p.Name, q.Name), cmp.Compare(p.VM, q.VM),
			strings.Compare(p.Problem, q.Problem))
	})
	c.Problems = c.Problems[:min(len(c.Problems), maxProblems)]
}
