package rebalance

import (
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// Summary returns the sentence for the status, if moves are suggested or being made. It does not plan.
func (b *Balancer) Summary() string {
	run := b.currentRun()
	if run.Next() != nil {
		return b.view(run, nil).Sentence
	}
	if p := b.cachedProposal(b.readyTerm(), run); p != nil && len(p.moves) > 0 && b.mode() != config.RebalanceOff {
		return p.sentence()
	}
	return ""
}

// view returns the API's view of the latest run and the proposal. p may be nil only while the run is in
// progress.
func (b *Balancer) view(run *ledger.Rebalance, p *proposal) client.Rebalance {
	v := client.Rebalance{Mode: string(b.mode()), Run: viewRun(run)}
	switch next := run.Next(); {
	case next != nil:
		v.Blocked = b.obstacleOf(run)
		v.Sentence = fmt.Sprintf("Migration %d of %d: %s from %s to %s.", run.MovesDone+1, len(run.Moves), next.Name, next.From, next.To)
		if v.Blocked != "" {
			v.Sentence += " Waiting: " + v.Blocked + "."
		}
	case p.blocked != nil:
		v.Blocked = p.blocked.Error()
		v.Sentence = "No migration can be proposed now: " + v.Blocked + "."
	default:
		v.Sentence, v.Plan, v.Moves, v.Remaining = p.sentence(), p.id(), viewMoves(p.moves), p.unresolvedProblems
		v.Load = p.describeLoad()
		if len(p.failedVMs) > 0 {
			v.Sentence += " Left out for a few minutes after a failed migration: " + plain.JoinAtMost(p.failedVMs, 3) + "."
		}
	}
	return v
}

func (p *proposal) sentence() string {
	var gains []string
	for _, m := range p.moves {
		gains = append(gains, map[vmrestart.MoveGoal]string{
			vmrestart.GoalFailover: "make room for a failover",
			vmrestart.GoalRule:     "repair placement rules",
			vmrestart.GoalLoad:     "relieve an overloaded host",
			vmrestart.GoalSpread:   "spread the VMs more evenly",
		}[vmrestart.MoveGoal(m.Goal)])
	}
	switch {
	case len(gains) > 0:
		return fmt.Sprintf("%s would %s.", plain.Count(len(p.moves), "live migration"), plain.List(slices.Compact(gains)))
	case len(p.unresolvedProblems) > 0:
		return "No migration was found that would help without harming a failover, breaking a rule or overloading its target."
	}
	return "No migration is needed."
}

func viewRun(run *ledger.Rebalance) *client.RebalanceRun {
	if run == nil {
		return nil
	}
	v := &client.RebalanceRun{State: client.RebalanceRunning, By: run.By, BegunAt: run.At, EndedAt: run.EndedAt, Moves: viewMoves(run.Moves), Done: run.MovesDone}
	if run.MovesDone == len(run.Moves) {
		v.State = client.RebalanceDone
	} else if run.StopReason != "" {
		v.State, v.Detail = client.RebalanceStopped, run.StopReason
	}
	return v
}

func viewMoves(moves []ledger.RebalanceMove) (all []client.RebalanceMove) {
	for _, m := range moves {
		all = append(all, client.RebalanceMove(m))
	}
	return all
}

// describeLoad names the busiest host, and those whose load is not known.
func (p *proposal) describeLoad() string {
	var parts, unknown []string
	most := -1
	for _, h := range p.input.Hosts {
		if percent := min(100, h.MilliCPU/max(1, 10*h.CPUs)); h.Measured && percent > most {
			most, parts = percent, []string{fmt.Sprintf("%s is the busiest host, at %d %% CPU", h.ID, percent)}
		} else if !h.Measured && h.Refuses == "" {
			unknown = append(unknown, string(h.ID))
		}
	}
	if len(unknown) > 0 {
		parts = append(parts, "not measured yet on "+plain.JoinAtMost(unknown, 3))
	}
	return strings.Join(parts, "; ")
}
