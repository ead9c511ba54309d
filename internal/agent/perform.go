package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// perform carries out one act and tells how it ended.
func (a *Agent) perform(ctx context.Context, m *mastery, act recovery.Act) {
	d := recovery.Done{Act: act, Begun: time.Now()}
	switch act := act.(type) {
	case recovery.Fence:
		told := a.poison(ctx, m.leadership, act)
		a.performFence(ctx, m.leadership, act, &d)
		withPill(&d, told)
	case recovery.PowerOn:
		a.performPowerOn(ctx, m.leadership, act, &d)
	case recovery.Blink:
		a.performBlink(ctx, m.leadership, act, &d)
	case recovery.HandOver:
		if d.Err = a.election.Transfer(ctx, act.To); d.Err == nil {
			a.log.Info("this witness handed over to a host that reads beats: another host speaks by them only", "to", act.To)
		}
	case recovery.Ask:
		ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
		defer cancel()
		inv, err := a.askInventory(ctx, act.Host)
		d.Inventory, d.Err = &inv, err
	case recovery.Send:
		ctx, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()
		report, err := a.sendOrder(ctx, m, act)
		d.Report, d.Err = &report, err
	case recovery.Fetch:
		ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		a.performFetch(ctx, act, &d)
		a.unread.note(act.VM, d.Err)
	case recovery.TakeOver:
		ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		d.Autostart, d.Err = a.askTakeOver(ctx, m.leadership, act)
		a.unread.note(act.VM, d.Err)
	case recovery.Move:
		ctx, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()
		a.performMove(ctx, m.leadership, act, &d)
	case recovery.Land:
		ctx, cancel := context.WithTimeout(ctx, landTimeout+peer.Timeout)
		defer cancel()
		a.performLand(ctx, m.leadership, act, &d)
	case recovery.ShutDown:
		ctx, cancel := context.WithTimeout(ctx, stopTimeout+peer.Timeout)
		defer cancel()
		a.performShutDown(ctx, m.leadership, act, &d)
	case recovery.Stop:
		ctx, cancel := context.WithTimeout(ctx, stopTimeout+peer.Timeout)
		defer cancel()
		a.performStop(ctx, m.leadership, act, &d)
	case recovery.Treat:
		ctx, cancel := context.WithTimeout(ctx, treatTimeout)
		defer cancel()
		a.performTreat(ctx, m.leadership, act, &d)
	case recovery.Examine:
		ctx, cancel := context.WithTimeout(ctx, examineTimeout)
		defer cancel()
		a.performExamine(ctx, m.leadership, act, &d)
	}
	if d.Err != nil && ctx.Err() == nil {
		a.log.Debug("act did not succeed", "act", act.Key(), "error", d.Err)
	}
	a.tellDone(ctx, m, d)
}

func (a *Agent) askInventory(ctx context.Context, host haven.HostID) (haven.Inventory, error) {
	return a.peers.Inventory.Call(ctx, host, a.ledger.Generation())
}

// verified makes sure that this agent still leads, in the term that decided. When
// it returns, the word of the majority is at most one lease old.
func (a *Agent) verified(ctx context.Context, m *leadership) (err error) {
	if a.d.Asked != nil {
		answered := a.d.Asked(nil)
		defer func() { a.tellRead(answered, err) }()
	}
	for {
		if g := a.ledger.Generation(); g != m.term.Generation {
			return fmt.Errorf("%w: the ledger was restored: it has generation %d, decided in %d", haven.ErrNotMaster, g, m.term.Generation)
		}
		v, err := a.election.Verify(ctx)
		if err != nil {
			return err
		}
		if v.Term != m.term.Term {
			return fmt.Errorf("%w: term is %d, decided in %d", haven.ErrNotMaster, v.Term, m.term.Term)
		}
		if v.Age(time.Now()) <= a.cfg.Raft.Lease {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("verify leadership in time: %w", err)
		}
	}
}

func (a *Agent) performFetch(ctx context.Context, act recovery.Fetch, d *recovery.Done) {
	answer, err := a.peers.Definition.Call(ctx, act.Host, act.VM)
	if err != nil {
		d.Err = err
		return
	}
	d.Info, d.Boot, d.Facts = answer.Info, answer.Boot, answer.Facts
	if d.Err = ledger.CheckFacts(answer.Facts); d.Err == nil {
		d.Definition, d.Err = a.packer.Pack(answer.XML)
	}
}

// untilProved returns when the context ends, or when there is nothing more to be
// proved: another proof came first, such as an operator's word or a new boot.
func (a *Agent) untilProved(ctx context.Context, act recovery.Fence) {
	for {
		changed := a.ledger.Changed()
		open := false
		a.ledger.View(func(s *ledger.State, _ ledger.Position) {
			in, h := s.Incidents[act.Incident], s.Hosts[act.Host]
			open = in != nil && in.Open() && in.Proof == nil && h != nil && h.Boot == act.Boot && !h.ProvedDead()
		})
		if !open {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// fencePolicy is the default one within the configured bound.
func (a *Agent) fencePolicy(dev FenceDevice) fencing.Policy {
	p := fencing.DefaultPolicy()
	p.Total, p.Session = a.cfg.Fencing.VerifyTimeout, dev.session()
	return p
}

func (a *Agent) ledgerDistrust(host haven.HostID) string { return a.ledgerTrust(host).Doubted() }

// errCameBack is returned when a host that was to be fenced shows life again.
var errCameBack = errors.New("the host shows life again")

// mayFence is asked right before a power command leaves. This agent must lead,
// the attempt must stand in the ledger, and the host must not have come back. The
// question that takes time comes first: meanwhile the others may change.
func (a *Agent) mayFence(ctx context.Context, m *leadership, act recovery.Fence) error {
	if err := a.verified(ctx, m); err != nil {
		return err
	}
	return a.fenceStands(act)
}

// fenceStands says why the ledger or the judgement is not for an attempt any more.
func (a *Agent) fenceStands(act recovery.Fence) error {
	stands := false
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		in := s.Incidents[act.Incident]
		if in == nil || !in.Open() || s.Stopped(act.Incident) {
			return
		}
		attempt, pending := in.Pending()
		h := s.Hosts[act.Host]
		stands = pending && attempt.N == act.N && h != nil && h.Boot == act.Boot && h.Maintenance == nil
	})
	if !stands {
		return errors.New("the ledger does not ask for it any more")
	}
	if why := a.wrongDevice(act.Host); why != "" {
		return errors.New("a device seems to be another host's: " + why)
	}
	return a.latest().stillDead(time.Now(), act)
}

// judgementFresh is how old the judgement may be that a power command rests on:
// some turns of the judge loop.
const judgementFresh = time.Second

// stillDead says whether a judgement still is for powering the host off.
func (j *judged) stillDead(now time.Time, act recovery.Fence) error {
	h, ok := j.host(act.Host)
	switch {
	case !ok:
		return errors.New("it was not judged")
	case now.Sub(j.at) > judgementFresh:
		return fmt.Errorf("%w: it was judged %s ago, and not since", fencing.ErrNotYet, now.Sub(j.at).Round(time.Millisecond))
	case j.boots[act.Host] != act.Boot:
		return errors.New("it was judged in another boot")
	case h.Verdict == haven.VerdictFailed && !h.FenceAllowed:
		return fmt.Errorf("%w: the detector withholds a power command: %s", fencing.ErrNotYet, h.NoFence)
	case h.Verdict == haven.VerdictSuspect: // too few answers came in time to find it dead once more, or it did show life
		return fmt.Errorf("%w: it is only suspected: %s", fencing.ErrNotYet, h.Why)
	case !h.MayFence() && h.Verdict != haven.VerdictDead:
		return fmt.Errorf("%w: it is %s", errCameBack, h.Verdict)
	}
	return nil
}

// Time limits of the master's calls.
const (
	sendTimeout  = 3 * time.Second
	fetchTimeout = 5 * time.Second
)
