package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// dutyIdle is the pace of the master's work while nothing happens. With 20 000 VMs one
// turn takes a tenth of a second.
const dutyIdle = time.Second

// dutyLoop does the master's work after each judgement that shows something new, and
// once a second. It may wait for the ledger to commit, which the judgements must not.
func (rn *masterReconciler) dutyLoop(ctx context.Context) {
	timer := time.NewTimer(judgeIdle)
	defer timer.Stop()
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			rn.d.Detector.kick() // It comes back with a judgement.
			continue
		case <-rn.d.Detector.evaluated():
		}
		if rn.d.Detector.latest().index < rn.decided.Load() {
			rn.d.Detector.kick() // That was judged before the last decisions.
			continue
		}
		now := time.Now()
		if !rn.d.Detector.takeNews() && now.Sub(last) < dutyIdle {
			continue
		}
		last = now
		if wake, ok := rn.duty(ctx); ok {
			timer.Reset(wake)
		}
	}
}

// duty does the master's work once, and returns when it wants to be called
// again. On an agent that is not the master it does nothing.
func (rn *masterReconciler) duty(ctx context.Context) (time.Duration, bool) {
	select {
	case rn.dutyTurn <- struct{}{}:
		defer func() { <-rn.dutyTurn }()
	case <-ctx.Done():
		return 0, false
	}
	m := rn.currentMastery(ctx)
	if m == nil {
		return 0, false
	}
	var out recovery.Output
	in, heard := rn.recoveryInput(m)
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Generation == 0 {
			return
		}
		rn.fillLedgerViews(s, &in, heard)
		out = m.machine.Step(s, in)
		awaited := recovery.Awaited(s)
		rn.awaited.Store(&awaited)
		m.input.Store(&in)
	})
	for _, n := range out.Notices {
		rn.d.Notices.tellPeople(n)
	}
	commands := append(out.Commands, rn.lessons()...)
	if len(commands) > 0 {
		err := rn.d.Consensus.propose(ctx, commands...)
		rn.decided.Store(rn.d.Consensus.ledgerIndex())
		if err != nil {
			rn.d.Log.Warn("decisions were not committed", "error", err)
			rn.giveUp(ctx, m, out.Acts, err)
			return judgeIdle, true
		}
	}
	rn.logDecisions(out.Commands)
	rn.measureRecoveries(out.Commands)
	for _, act := range out.Acts {
		rn.d.Tasks.Go(func() { rn.toActions.perform(ctx, m, act) })
	}
	if len(out.Commands) > 0 {
		return time.Millisecond, true
	}
	return out.Wake, out.Wake > 0
}

// logDecisions writes one line for each change of a verdict that was recorded (P9).
func (rn *masterReconciler) logDecisions(cmds []ledger.Command) {
	for _, c := range cmds {
		r, ok := c.(ledger.RecordDecisions)
		if !ok {
			continue
		}
		for _, d := range r.Decisions {
			var evidence []string
			for _, e := range d.Evidence {
				evidence = append(evidence, e.String())
			}
			rn.d.Log.Info("decision", "host", d.Host, "boot", d.Boot, "verdict", d.To, "was", d.From, "why", d.Why, "term", d.Term.String(), "left_out", d.LeftOut, "evidence", evidence)
		}
	}
}

// ended is the end of an act, and in which mastery it was begun.
type ended struct {
	by *mastery
	recovery.Done
}

// takeDone returns the acts that ended. What an earlier mastery began means
// nothing to this one: its machine begins what is needed itself.
func (rn *masterReconciler) takeDone(m *mastery) (all []recovery.Done) {
	for {
		select {
		case d := <-rn.done:
			if d.by == m {
				all = append(all, d.Done)
			}
			continue
		default:
		}
		return all
	}
}

// tellDone tells the machine that an act ended, unless that machine is no more.
func (rn *masterReconciler) tellDone(ctx context.Context, m *mastery, d recovery.Done) {
	if rn.masterState() != m {
		return
	}
	select {
	case rn.done <- &ended{m, d}:
		rn.d.Detector.kick()
	case <-ctx.Done():
	}
}

// giveUp ends acts that were not begun. The machine counts on an end of each.
func (rn *masterReconciler) giveUp(ctx context.Context, m *mastery, acts []recovery.Act, why error) {
	for _, act := range acts {
		rn.d.Tasks.Go(func() { rn.tellDone(ctx, m, recovery.Done{Act: act, Begun: time.Now(), Err: why}) })
	}
}

// doneQueueLimit bounds the results of actions that wait for the reconcile loop.
const doneQueueLimit = 4096

// readyWishes is what a host is to find out for this master.
func (rn *masterReconciler) readyWishes(host haven.HostID) (list []peer.ReadyWish) {
	if awaited := rn.awaited.Load(); awaited != nil {
		for _, c := range (*awaited)[host] {
			list = append(list, peer.ReadyWish(c))
		}
	}
	return list
}
