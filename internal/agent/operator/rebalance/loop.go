package rebalance

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// idleInterval is the loop's pause while no rebalance is running, and runInterval its minimum pause during
	// one.
	idleInterval, runInterval = 5 * time.Second, time.Second
	// proposeInterval is the least time between two proposals that are computed in the background. The
	// interval is also at least proposePauseFactor times as long as the last computation took.
	proposeInterval    = 15 * time.Second
	proposePauseFactor = 50
)

// obstacle records why a planned migration failed its latest check. run is the number of the rebalance, and
// move the position of the migration within it.
type obstacle struct {
	run, move int
	why       string
}

// termState is what the loop knows in one term.
type termState struct {
	term      *master.Term
	clock     recovery.RebalanceClock
	proposeAt time.Time
}

// Run is the master's task that keeps the list of proposed migrations up to date, and approves the migrations
// of a running rebalance one at a time.
func (b *Balancer) Run(ctx context.Context, m *master.Term) {
	defer b.latest.Store(nil)
	defer b.obstacle.Store(nil)
	t := termState{term: m}
	timer := time.NewTimer(idleInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-b.started:
		}
		pause, begun := idleInterval, time.Now()
		cmd := b.step(ctx, &t)
		if cmd != nil || b.currentRun().Next() != nil {
			pause = max(runInterval, reuseFactor*time.Since(begun))
		}
		b.commit(ctx, cmd)
		timer.Reset(pause)
	}
}

func (b *Balancer) readyTerm() *master.Term {
	if m := b.d.Master.CurrentTerm(); m != nil && m.LastInput() != nil {
		return m
	}
	return nil
}

func (b *Balancer) commit(ctx context.Context, cmd ledger.Command) {
	if cmd == nil {
		return
	}
	if err := b.d.Consensus.Propose(ctx, cmd); err != nil && ctx.Err() == nil {
		b.d.Log.Warn("cannot record a step of the rebalance", "error", err)
	}
}

// step returns the command that is due, or nil.
func (b *Balancer) step(ctx context.Context, t *termState) ledger.Command {
	in, cfg, mode := *t.term.LastInput(), b.d.Master.RecoveryConfig(), b.mode()
	in.Now = time.Now()
	var run ledger.Rebalance
	var due, check bool
	var stop string
	b.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Rebalance != nil {
			run = *s.Rebalance
		}
		due = t.clock.AutoDue(s, in, cfg)
		check, stop = t.clock.Step(s, in, mode == config.RebalanceAuto, b.obstacleOf(&run))
	})
	switch {
	case stop != "":
		return ledger.StopRebalance{N: run.N, Why: stop, At: in.Now}
	case check:
		b.d.Master.CheckMigrations(ctx, proposeInterval, master.WithIDs(run.Next().VM))
		return b.approve(t.term, &run)
	case run.Next() != nil || mode == config.RebalanceOff || in.Now.Before(t.proposeAt):
		return nil
	}
	defer func() { t.proposeAt = in.Now.Add(max(proposeInterval, proposePauseFactor*time.Since(in.Now))) }()
	if p, err := b.propose(ctx, t.term); err == nil && due && mode == config.RebalanceAuto {
		if moves := p.automaticMoves(); len(moves) > 0 {
			return ledger.BeginRebalance{N: run.N + 1, At: time.Now(), Moves: moves}
		}
	}
	return nil
}

// approve checks the next move against the cluster as it is now. It returns nil if the move must wait.
func (b *Balancer) approve(m *master.Term, run *ledger.Rebalance) ledger.Command {
	p, next := b.gatherInput(m), run.Next()
	err := p.blocked
	if err == nil {
		err = p.input.CheckMove(vmrestart.Move{VM: next.VM, From: next.From, To: next.To, Goal: vmrestart.MoveGoal(next.Goal)})
	}
	if err != nil {
		b.obstacle.Store(&obstacle{run: run.N, move: run.MovesDone, why: err.Error()})
		return nil
	}
	b.obstacle.Store(nil)
	return ledger.ApproveRebalance{N: run.N, Move: run.MovesDone, Term: m.Term, At: time.Now()}
}

func (b *Balancer) obstacleOf(run *ledger.Rebalance) string {
	if o := b.obstacle.Load(); o != nil && o.run == run.N && o.move == run.MovesDone {
		return o.why
	}
	return ""
}
