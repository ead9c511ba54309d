package master

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/master/hostcheck"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/backup"
	"github.com/haven-ha/haven/internal/recovery"
)

// Term is the state of one term as master.
type Term struct {
	*consensus.Leadership
	machine *recovery.Machine
	ready   bool // everything that earlier masters committed is applied here
	// input is the recovery machine's latest input.
	input atomic.Pointer[recovery.Input]
	// survey holds which needs each host meets, and assessments the resulting state of each VM.
	survey      hostcheck.Survey
	assessments atomic.Pointer[Assessments]
	// placements holds where the VMs of each host would go if it failed.
	placements atomic.Pointer[placements]
}

// updateTerm begins or ends a term to match the election. It returns the term once that is ready
// for decisions, and otherwise nil.
func (rn *Reconciler) updateTerm(ctx context.Context) *Term {
	lead := rn.d.Consensus.Election.Leader()
	if lead.Host != "" {
		rn.d.Consensus.NoteMaster(lead.Host)
	}
	if !lead.Self || !rn.d.Consensus.Election.IsLeader() {
		if rn.term != nil {
			rn.d.Log.Info("not the master any more", "term", rn.term.Term.String())
			rn.endTerm()
		}
		return nil
	}
	raftTerm := lead.Term
	if rn.term == nil || rn.term.Term.Term != raftTerm || rn.d.Consensus.Superseded(ctx) {
		rn.endTerm()
		rn.term = &Term{machine: recovery.New(rn.RecoveryConfig()),
			Leadership: &consensus.Leadership{Term: haven.Term{Term: raftTerm}, Since: time.Now()}}
	}
	m := rn.term
	if !m.ready {
		ctx, cancel := context.WithTimeout(ctx, consensus.ApplyTimeout)
		defer cancel()
		if err := rn.d.Consensus.Election.Barrier(ctx); err != nil {
			rn.d.Log.Debug("master is not ready yet", "error", err)
			return nil
		}
		if err := rn.d.Consensus.InitLedger(ctx); err != nil {
			rn.d.Log.Warn("ledger could not be founded", "error", err)
			return nil
		}
		if rn.d.Consensus.Superseded(ctx) {
			return nil
		}
		m.ready, m.ReadyAt = true, time.Now()
		m.Term.Generation = rn.d.Ledger.Generation()
		rn.Current.Store(m)
		rn.d.Consensus.SetLeading(m.Leadership)
		rn.d.Tasks.Go(func() { rn.d.Consensus.Gossip.Proclaim(m.Term) })
		rn.d.Log.Info("this agent is the master", "term", m.Term.String())
		// Earlier detector results are based on an older ledger.
		rn.decided.Store(rn.d.Consensus.LedgerIndex())
		rn.d.Detector.Wake()
		return nil
	}
	return m
}

func (rn *Reconciler) endTerm() {
	rn.term = nil
	rn.d.Consensus.SetLeading(nil)
	rn.Current.Store(nil)
	rn.d.Evidence.ForgetReports()
}

// CurrentTerm returns the state of the current term if this agent is the master and ready, or nil.
func (rn *Reconciler) CurrentTerm() *Term {
	l := rn.d.Consensus.Leading()
	if m := rn.Current.Load(); m != nil && m.Leadership == l {
		return m
	}
	return nil
}

// LastInput returns the latest input of the recovery machine, or nil before its first step.
func (m *Term) LastInput() *recovery.Input { return m.input.Load() }

// ReplaceLedger ends this master's term and installs a backup as the next generation. It calls
// audit at the point where only the backup's content can still fail the restore.
func (rn *Reconciler) ReplaceLedger(ctx context.Context, h backup.Header, state []byte, q client.Act, audit func(context.Context) error) error {
	select { // This blocks the reconcile loop.
	case rn.turn <- struct{}{}:
		defer func() { <-rn.turn; rn.d.Detector.Wake() }()
	case <-ctx.Done():
		return fmt.Errorf("restore ledger: %w: %w", haven.ErrUnavailable, ctx.Err())
	}
	m := rn.d.Consensus.Leading()
	if m == nil {
		return haven.ErrNotMaster
	}
	if err := rn.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return err
	}
	if err := audit(ctx); err != nil {
		return err
	}
	rn.endTerm()
	present, err := rn.d.Ledger.Clone()
	if err != nil {
		return err
	}
	// The log continues at its current index, not the backup's. A master that is lost now can catch
	// up later only if the others' log is longer than its own (P7).
	index := rn.d.Consensus.LedgerIndex()
	next, s, err := ledger.Renew(state, ledger.Renewal{
		By: q.By, At: time.Now(), Seen: rn.d.Consensus.NewestGeneration(), Index: index, Present: present, Configured: rn.d.Hosts.Roles(),
	})
	if err != nil {
		return api.Refused("%s", err)
	}
	if err := rn.d.Consensus.Election.RestoreState(ctx, 0, next, q.By); err != nil {
		return err
	}
	rn.decided.Store(0)
	rn.d.Log.Warn("the ledger was restored",
		"by", q.By, "reason", q.Reason, "generation", s.Generation, "from_generation", h.Generation, "from_index", h.Index,
		"taken_at", h.TakenAt)
	return nil
}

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

// Describe adds to the view of a protected VM whether it could fail over.
func (all Assessments) Describe(v *client.VM) {
	if all == nil || v.Desired != string(ledger.DesiredRunning) {
		return
	}
	found := all[v.VM]
	v.Failover, v.FailoverProblems = cmp.Or(found.State, client.FailoverUnchecked), found.Problems
	if found.LocalDisk != "" && len(v.Obstacles) == 0 {
		v.Obstacles = []haven.Obstacle{{Reason: haven.ObstacleLocalDisk, Device: found.LocalDisk, Why: "no other host can read it"}}
	}
}

// summarize adds the problems of all VMs to a capacity result, the worst first.
func (all Assessments) summarize(c *client.Capacity) {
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
