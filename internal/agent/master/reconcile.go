package master

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// dutyIdle is the pace of the master's work while nothing happens. With 20 000 VMs one
// turn takes a tenth of a second.
const dutyIdle = time.Second

// Run does the master's work after each judgement that shows something new, and
// once a second. It may wait for the ledger to commit, which the judgements must not.
func (rn *Reconciler) Run(ctx context.Context) {
	timer := time.NewTimer(detect.IdleInterval)
	defer timer.Stop()
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			rn.d.Detector.Wake() // It comes back with a judgement.
			continue
		case <-rn.d.Detector.Evaluated():
		}
		if rn.d.Detector.Latest().Index < rn.decided.Load() {
			rn.d.Detector.Wake() // That was judged before the last decisions.
			continue
		}
		now := time.Now()
		if !rn.d.Detector.TakeNews() && now.Sub(last) < dutyIdle {
			continue
		}
		last = now
		if wake, ok := rn.reconcile(ctx); ok {
			timer.Reset(wake)
		}
	}
}

// reconcile does the master's work once, and returns when it wants to be called
// again. On an agent that is not the master it does nothing.
func (rn *Reconciler) reconcile(ctx context.Context) (time.Duration, bool) {
	select {
	case rn.turn <- struct{}{}:
		defer func() { <-rn.turn }()
	case <-ctx.Done():
		return 0, false
	}
	m := rn.updateTerm(ctx)
	if m == nil {
		return 0, false
	}
	var out recovery.Output
	in, heard := rn.RecoveryInput(m)
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Generation == 0 {
			return
		}
		rn.FillLedgerViews(s, &in, heard)
		out = m.machine.Step(s, in)
		awaited := recovery.Awaited(s)
		rn.awaited.Store(&awaited)
		m.input.Store(&in)
	})
	for _, n := range out.Notices {
		rn.d.Notices.Publish(n)
	}
	commands := append(out.Commands, rn.lessons()...)
	if len(commands) > 0 {
		err := rn.d.Consensus.Propose(ctx, commands...)
		rn.decided.Store(rn.d.Consensus.LedgerIndex())
		if err != nil {
			rn.d.Log.Warn("decisions were not committed", "error", err)
			rn.GiveUp(ctx, m, out.Acts, err)
			return detect.IdleInterval, true
		}
	}
	rn.logDecisions(out.Commands)
	rn.measureRecoveries(out.Commands)
	for _, act := range out.Acts {
		rn.d.Tasks.Go(func() { rn.actions.perform(ctx, m, act) })
	}
	if len(out.Commands) > 0 {
		return time.Millisecond, true
	}
	return out.Wake, out.Wake > 0
}

// logDecisions writes one line for each change of a verdict that was recorded (P9).
func (rn *Reconciler) logDecisions(cmds []ledger.Command) {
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

// Ended is the end of an act, and in which mastery it was begun.
type Ended struct {
	by *Term
	recovery.Done
}

// TakeDone returns the acts that ended. What an earlier mastery began means
// nothing to this one: its machine begins what is needed itself.
func (rn *Reconciler) TakeDone(m *Term) (all []recovery.Done) {
	for {
		select {
		case d := <-rn.Done:
			if d.by == m {
				all = append(all, d.Done)
			}
			continue
		default:
		}
		return all
	}
}

// TellDone tells the machine that an act ended, unless that machine is no more.
func (rn *Reconciler) TellDone(ctx context.Context, m *Term, d recovery.Done) {
	if rn.CurrentTerm() != m {
		return
	}
	select {
	case rn.Done <- &Ended{m, d}:
		rn.d.Detector.Wake()
	case <-ctx.Done():
	}
}

// GiveUp ends acts that were not begun. The machine counts on an end of each.
func (rn *Reconciler) GiveUp(ctx context.Context, m *Term, acts []recovery.Act, why error) {
	for _, act := range acts {
		rn.d.Tasks.Go(func() { rn.TellDone(ctx, m, recovery.Done{Act: act, Begun: time.Now(), Err: why}) })
	}
}

// doneQueueLimit bounds the results of actions that wait for the reconcile loop.
const doneQueueLimit = 4096

// readyWishes is what a host is to find out for this master.
func (rn *Reconciler) readyWishes(host haven.HostID) (list []peer.ReadyWish) {
	if awaited := rn.awaited.Load(); awaited != nil {
		for _, c := range (*awaited)[host] {
			list = append(list, peer.ReadyWish(c))
		}
	}
	return list
}
