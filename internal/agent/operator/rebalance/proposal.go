package rebalance

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
	"github.com/haven-ha/haven/vmrestart"
)

// A proposal is reused for reuseFactor times as long as it took to compute, so that viewers cannot occupy a core.
const reuseFactor = 5

// checkBudget bounds the migration checks for one proposal. Each VM is checked again before it moves.
const checkBudget = 4 * time.Second

// proposal is a list of migrations that would improve the placement of VMs, with the input from which it
// was computed. It is immutable once it is published.
type proposal struct {
	term          *master.Term
	lastRunNumber int // the number of the latest run
	keepUntil     time.Time

	input              vmrestart.Balance
	blocked            error
	failedVMs          []string // the VMs that are left out after a failed migration
	moves              []ledger.RebalanceMove
	unresolvedProblems []string
}

// gatherInput returns a proposal without moves. It has either the input for planning or, in blocked, the reason
// why nothing can be planned now.
func (b *Balancer) gatherInput(m *master.Term) *proposal {
	p := &proposal{term: m}
	// Until a host has reported, it would seem to have no room for a failover.
	collecting := time.Since(m.ReadyAt) < b.d.Hosts.ConnectedTimeout()
	in, reports := b.d.Master.CurrentInput(m)
	cfg := b.d.Master.RecoveryConfig()
	b.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		if p.lastRunNumber, p.blocked = s.Rebalance.Number(), recovery.CheckRebalanceAllowed(s); p.blocked != nil {
			return
		}
		if collecting {
			p.blocked = errors.New("a new master is still collecting the hosts' reports")
			return
		}
		b.d.Master.FillLedgerViews(s, &in, reports)
		o, assessed := recovery.NewPlanningInput(s, in, cfg), m.Assess(s, at, in.Hosts)
		for _, vm := range o.VMs {
			if a := assessed[vm.ID]; a.State == client.FailoverUnchecked && !a.Overdue {
				p.blocked = errors.New("the master is still checking which hosts can run " + vm.Name)
				return
			}
			if recovery.RebalanceFailed(s, s.VMs[vm.ID], in.Now) {
				p.failedVMs = append(p.failedVMs, vm.Name)
			}
		}
		hostcheck.Restrict(&o, s, assessed)
		p.input = o.Balance(s, in, cfg, b.d.Config.Current().Restart.HostFailures)
	})
	return p
}

// propose returns the present proposal. It searches again only if the input has changed.
func (b *Balancer) propose(ctx context.Context, m *master.Term) (*proposal, error) {
	select {
	case b.planning <- struct{}{}:
		defer func() { <-b.planning }()
	case <-ctx.Done():
		return nil, fmt.Errorf("the master is busy with another proposal; try again: %w", haven.ErrUnavailable)
	}
	begun, last := time.Now(), b.cachedProposal(m, b.currentRun())
	if last != nil && begun.Before(last.keepUntil) {
		return last, nil
	}
	p := b.computeProposal(m, last)
	cost := time.Since(begun)
	// Ask the hosts whether the proposed VMs can migrate. New answers may rule out a move, so search again
	// until all proposed VMs have been checked.
	ctx, cancel := context.WithTimeout(ctx, checkBudget)
	defer cancel()
	for b.d.Master.CheckMigrations(ctx, recovery.MigrationCheckLasts, p.movesVM) > 0 {
		again := time.Now()
		p = b.computeProposal(m, p)
		cost += time.Since(again)
	}
	p.keepUntil = time.Now().Add(reuseFactor * cost)
	b.latest.Store(p)
	return p, nil
}

// movesVM selects the VMs that the proposal moves.
func (p *proposal) movesVM(_ *ledger.State, _ haven.HostID, id haven.VMID) bool {
	return slices.ContainsFunc(p.moves, func(m ledger.RebalanceMove) bool { return m.VM == id })
}

// computeProposal makes a proposal. It takes the moves of last, which may be nil, if the input is the same.
func (b *Balancer) computeProposal(m *master.Term, last *proposal) *proposal {
	p := b.gatherInput(m)
	switch {
	case p.blocked != nil:
	case last != nil && reflect.DeepEqual(last.input, p.input):
		p.moves, p.unresolvedProblems = last.moves, last.unresolvedProblems
	default:
		p.moves, p.unresolvedProblems = plan(p.input)
	}
	return p
}

// cachedProposal returns the latest proposal, unless another term or run has begun since.
func (b *Balancer) cachedProposal(m *master.Term, run *ledger.Rebalance) *proposal {
	if p := b.latest.Load(); p != nil && p.term == m && p.lastRunNumber == run.Number() {
		return p
	}
	return nil
}

func plan(input vmrestart.Balance) (moves []ledger.RebalanceMove, remaining []string) {
	found := vmrestart.Rebalance(input)
	for _, m := range found.Moves {
		vm := input.VMs[slices.IndexFunc(input.VMs, func(vm vmrestart.BalanceVM) bool { return vm.ID == m.VM })]
		moves = append(moves, ledger.RebalanceMove{VM: m.VM, Name: vm.Name, MemoryMiB: vm.MemoryMiB, From: m.From, To: m.To, Goal: string(m.Goal), Why: m.Why})
	}
	return moves, found.Remaining
}

// automaticMoves returns the moves of an automatic run, which leaves alone the VMs that migrated recently.
func (p *proposal) automaticMoves() []ledger.RebalanceMove {
	if len(p.moves) == 0 {
		return nil
	}
	input := p.input
	input.VMs = slices.Clone(input.VMs)
	for i, vm := range input.VMs {
		input.VMs[i].Fixed = vm.Fixed || vm.MovedRecently
	}
	moves, _ := plan(input)
	return moves
}

// id returns a digest of the moves' VMs, sources and targets, or "" if there are no moves. An
// operator passes it back to approve exactly this proposal.
func (p *proposal) id() string {
	if len(p.moves) == 0 {
		return ""
	}
	sum := sha256.New()
	for _, m := range p.moves {
		fmt.Fprintln(sum, m.VM, m.From, m.To)
	}
	return fmt.Sprintf("%.4x", sum.Sum(nil))
}
