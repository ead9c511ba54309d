package rolling

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/rollout"
)

const (
	stepEvery       = time.Second
	callTimeout     = 4 * time.Second
	maxFailureBytes = 500 // bytes of another host's error
)

// outcome is the result of the latest attempt at a step: what the step waits for, the state of its
// program, and any failure of a call to a host.
type outcome struct {
	stepID     string // see currentStepID
	waitReason string
	job        peer.JobAnswer
	jobBegun   bool // see rollout.Facts
	failure    string
	// waitedForCeph is when the step last waited for Ceph.
	waitedForCeph time.Time
}

// currentStepID identifies the step that is in progress, or returns "" if there is nothing to do.
func currentStepID(s *ledger.State) string {
	switch r := s.Rollout; {
	case s.Shutdown.Active():
		return fmt.Sprint(s.Shutdown.At.UnixNano(), "/", s.Shutdown.Phase)
	case r.Active(): // A paused roll may have to end its maintenance.
		return fmt.Sprint(r.ID, "/", r.Revision)
	}
	return ""
}

// outcomeOf returns the latest outcome of the step that is in progress.
func (dr *Driver) outcomeOf(s *ledger.State) outcome {
	if last := dr.lastOutcome.Load(); last != nil && last.stepID == currentStepID(s) {
		return *last
	}
	return outcome{stepID: currentStepID(s)}
}

// Run is the master's task that advances a roll or cluster shutdown.
func (dr *Driver) Run(ctx context.Context, m *master.Term) {
	defer dr.lastOutcome.Store(nil)
	master.Repeat(ctx, stepEvery, func() time.Duration {
		begun := time.Now()
		dr.step(ctx, m)
		return min(time.Since(begun), callTimeout)
	})
}

func (dr *Driver) step(ctx context.Context, m *master.Term) {
	var before, last outcome
	var roll ledger.RollProgress
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if before = dr.outcomeOf(s); s.Rollout != nil && !s.Shutdown.Active() {
			roll = s.Rollout.RollProgress
		}
	})
	if before.stepID == "" {
		return
	}
	problems := dr.problemsFor(ctx, roll, before.waitReason == "")
	dr.checkMigrations(ctx, roll, before.waitReason == "")
	var d rollout.Decision
	err := dr.withFacts(func(s *ledger.State, f *rollout.Facts) error {
		last = dr.outcomeOf(s)
		f.Problems, f.Job, f.Failure, f.WaitedForCeph = problems, last.job, last.failure, last.waitedForCeph
		f.JobBegun = last.jobBegun
		if s.Shutdown.Active() {
			d = rollout.StepShutdown(s, f)
		} else {
			d = rollout.StepRoll(s, f)
		}
		return nil
	})
	if err != nil || last.stepID != before.stepID {
		return
	}
	if d.Command != nil {
		dr.commit(ctx, d)
		return
	}
	last.waitReason = d.Waiting
	if d.WaitsForCeph {
		last.waitedForCeph = time.Now()
	}
	last.job, last.failure = dr.performAction(ctx, m, d, last.stepID)
	if d.Action == rollout.RunJob && last.failure == "" {
		last.jobBegun = true
	}
	dr.lastOutcome.Store(&last)
}

// problemsFor returns the readiness problems if the roll's current step waits until they are resolved.
// first is set on the first evaluation of a step. The checks are then repeated if a host has just
// returned, because the last results may be from before its update.
func (dr *Driver) problemsFor(ctx context.Context, at ledger.RollProgress, first bool) []client.ReadinessProblem {
	if at.State != ledger.RollRunning {
		return nil
	}
	switch at.Step {
	case ledger.RollPrepare, ledger.RollReturn:
		return dr.d.Planner.Readiness().Problems
	case ledger.RollReady:
		if first {
			dr.d.Planner.Refresh(ctx)
		}
		return append(dr.d.Planner.Readiness().Problems, dr.d.Planner.FenceFaults(at.Host)...)
	default:
		return nil
	}
}

// checkMigrations checks the VMs whose migrations a step is about to plan.
func (dr *Driver) checkMigrations(ctx context.Context, at ledger.RollProgress, first bool) {
	maxAge := 10 * time.Second
	if first {
		maxAge = 0
	}
	dr.d.Master.CheckMigrations(ctx, maxAge, func(s *ledger.State, host haven.HostID, id haven.VMID) bool {
		returns := s.VMs[id] != nil && recovery.AwayFrom(s.VMs[id], at.Host)
		return (at.Step == ledger.RollPrepare && host == at.Host) || (at.Step == ledger.RollReady && returns)
	})
}

// withFacts calls use while the ledger is held for reading. It leaves out the readiness problems.
func (dr *Driver) withFacts(use func(*ledger.State, *rollout.Facts) error) (err error) {
	m := dr.d.Master.CurrentTerm()
	if m == nil || m.LastInput() == nil {
		return fmt.Errorf("the master is changing; try again in a moment: %w", haven.ErrUnavailable)
	}
	in, reports := dr.d.Master.CurrentInput(m)
	f := rollout.Facts{Input: in, Config: dr.d.Master.RecoveryConfig(), MasterFor: in.Now.Sub(m.Since), Quorum: dr.d.Planner.Quorum()}
	f.Ceph = map[haven.HostID]cephhost.Answer{}
	for id := range in.Hosts {
		f.Ceph[id] = dr.d.Planner.CephOn(id)
	}
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		dr.d.Master.FillLedgerViews(s, &f.Input, reports)
		err = use(s, &f)
	})
	return err
}

func (dr *Driver) commit(ctx context.Context, d rollout.Decision) {
	var announce []recovery.Notice
	if d.Notice != nil {
		announce = append(announce, *d.Notice)
	}
	rejected, err := dr.d.Notices.Commit(ctx, []ledger.Command{d.Command}, announce...)
	if err = errors.Join(append(rejected, err)...); err != nil {
		dr.d.Log.Info("a step of planned work was not committed", "error", err)
		return
	}
	dr.d.Detector.Wake()
}

// performAction performs a decision's action, if this agent is still the master and the step is still in progress (P3).
func (dr *Driver) performAction(ctx context.Context, m *master.Term, d rollout.Decision, position string) (job peer.JobAnswer, failure string) {
	if d.Action == rollout.Nothing || dr.d.Consensus.VerifyLeadership(ctx, m.Leadership) != nil {
		return job, ""
	}
	current := false
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { current = currentStepID(s) == position })
	if !current {
		return job, ""
	}
	failures := callAll(ctx, slices.Sorted(maps.Keys(d.Boots)), func(ctx context.Context, host haven.HostID) string {
		var err error
		switch d.Action {
		case rollout.HandOver:
			if err := dr.d.Consensus.Election.Transfer(ctx, ""); err != nil {
				return plain.Error(err)
			}
		case rollout.RunJob: // d.Boots has only one host, so only one goroutine sets job.
			job, err = dr.d.Peers.RunJob.Call(ctx, host, peer.JobRequest{Boot: d.Boots[host], Term: m.Term, Unit: d.Unit, Argv: d.Argv})
		default:
			_, err = dr.d.Peers.Halt.Call(ctx, host, peer.HaltRequest{Boot: d.Boots[host], Term: m.Term, PowerOff: d.Action == rollout.PowerOff})
		}
		return whyFailed(err)
	})
	return job, plain.ListAtMost(failures, 3)
}

// callAll calls all hosts at once, so that dead ones delay no others. It returns the failures, with
// equal ones merged.
func callAll(ctx context.Context, hosts []haven.HostID, call func(context.Context, haven.HostID) (failure string)) (failures []string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	results := make([]string, len(hosts))
	var wg sync.WaitGroup
	for i, host := range hosts {
		wg.Go(func() { results[i] = plain.Clip(call(ctx, host), maxFailureBytes) })
	}
	wg.Wait()
	failed := map[string][]haven.HostID{}
	for i, why := range results {
		if why != "" {
			failed[why] = append(failed[why], hosts[i])
		}
	}
	for why, on := range failed {
		slices.Sort(on)
		failures = append(failures, plain.JoinAtMost(on, 5)+": "+why)
	}
	slices.Sort(failures)
	return failures
}

func whyFailed(err error) string {
	if answer, ok := errors.AsType[*client.Error](err); ok && answer.Detail != "" {
		return answer.Detail
	} else if err != nil {
		return "the agent does not answer"
	}
	return ""
}
