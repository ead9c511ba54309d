package fence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

// Limits for writing and withdrawing poison pills. A pill is a signed record on a heartbeat store that tells a host
// to reset itself.
const (
	// pillDelegates is how many other agents are asked in turn to write a pill.
	pillDelegates = 3
	// unwantedFor is how long the failure detector must find a pill unjustified before it is withdrawn. A brief doubt
	// is ignored, because only the next fencing attempt would write the pill again. A reason in the ledger, such as a
	// closed incident, withdraws the pill at once.
	unwantedFor = 2 * time.Second
	// withdrawEvery is how often pills are reviewed, and withdrawAgain the pause after a withdrawal
	// that failed on a store.
	withdrawEvery = time.Second
	withdrawAgain = 10 * time.Second
)

// SendPill writes a pill for the host of a fence attempt while its devices are tried. The returned
// function waits for the write and describes the outcome; it returns "" if the host does not obey
// pills. A written pill proves nothing (P2).
func (fc *Fencer) SendPill(ctx context.Context, m *consensus.Leadership, act recovery.Fence) (pillNote func() string) {
	if !fc.d.SelfFence.ObeysPills(act.Host) {
		return func() string { return "" }
	}
	done := make(chan string, 1)
	fc.d.Tasks.Go(func() { done <- fc.writePill(ctx, m, act) })
	return func() string { return <-done }
}

func (fc *Fencer) writePill(ctx context.Context, m *consensus.Leadership, act recovery.Fence) string {
	permit := func(ctx context.Context) error { return fc.mayFence(ctx, m, act) }
	if err := permit(ctx); err != nil {
		return "no poison pill was written: " + err.Error()
	}
	// Track it first: a write that seems to fail may still succeed, and must be withdrawn too.
	fc.pills.track(sentPill{term: m, Act: act})
	p := fc.writePillToStores(ctx, pillOf(m, act, false), permit)
	where := "no poison pill could be written"
	if len(p.Stores) > 0 {
		where = "a poison pill was written to " + strings.Join(p.Stores, ", ")
	}
	if len(p.Failed) > 0 {
		where += "; " + strings.Join(p.Failed, "; ")
	}
	fc.d.Log.Warn("poison pill sent", "host", act.Host, "incident", act.Incident, "attempt", act.N, "stores", p.Stores, "failed", p.Failed)
	return where
}

// PillWriteResult is the outcome of writing one pill.
type PillWriteResult struct {
	Stores []string // the stores to which the pill was written
	Failed []string // an error message for each of the others
	Open   bool     // the content of some store is unknown
}

func pillOf(m *consensus.Leadership, act recovery.Fence, withdrawn bool) storagebeat.Pill {
	return storagebeat.Pill{
		Host: act.Host, Boot: act.Boot, Incident: act.Incident, Attempt: uint32(act.N), Term: m.Term, Withdrawn: withdrawn,
	}
}

// writePillToStores writes a pill to every store of this agent. If all writes fail, it asks other agents.
func (fc *Fencer) writePillToStores(ctx context.Context, p storagebeat.Pill, permit fencing.Permit) PillWriteResult {
	all := fc.WritePillLocally(ctx, p)
	if len(all.Stores) > 0 {
		return all
	}
	all.Open = true // Others may have written to stores that this agent cannot reach.
	for turn := range pillDelegates {
		delegate := fc.d.Power.Delegate(p.Host, power.Route{FailedRelays: turn})
		if delegate == "" || ctx.Err() != nil {
			break
		}
		ans, err := fc.writePillThrough(ctx, delegate, p, permit)
		if err != nil {
			all.Failed = append(all.Failed, fmt.Sprintf("through %s: %s", delegate, err))
			continue
		}
		all.Failed = append(all.Failed, ans.Failed...)
		if len(ans.Stores) > 0 {
			all.Stores, all.Open = []string{fmt.Sprintf("%s (through %s)", strings.Join(ans.Stores, ", "), delegate)}, ans.Open
			return all
		}
	}
	return all
}

// WritePillLocally writes a pill to all of this agent's own stores at once. The monitors
// bound each write.
func (fc *Fencer) WritePillLocally(ctx context.Context, p storagebeat.Pill) (all PillWriteResult) {
	keys := fc.d.SelfFence.SealKeys()
	if len(keys) == 0 {
		return PillWriteResult{Failed: []string{"there is no gossip key to sign a poison pill with"}}
	}
	p.By = fc.d.Host
	monitors := fc.d.Heartbeats.Monitors()
	errs := make([]chan error, len(monitors))
	for i, m := range monitors {
		errs[i] = make(chan error, 1)
		fc.d.Tasks.Go(func() { errs[i] <- m.Post(ctx, p, keys[0]) })
	}
	for i, m := range monitors {
		err := <-errs[i]
		if err == nil {
			all.Stores = append(all.Stores, m.Mailbox().Store)
			continue
		}
		all.Failed = append(all.Failed, err.Error())
		all.Open = all.Open || (!errors.Is(err, storagebeat.ErrNoMailbox) && !errors.Is(err, storagebeat.ErrNewerPill))
	}
	return all
}

func (fc *Fencer) writePillThrough(ctx context.Context, delegate haven.HostID, p storagebeat.Pill, permit fencing.Permit) (ans peer.LeavePillAnswer, err error) {
	q := peer.LeavePillRequest{
		Host: p.Host, Boot: p.Boot, Incident: p.Incident, Attempt: int(p.Attempt), Term: p.Term, Withdrawn: p.Withdrawn,
	}
	if !p.Withdrawn {
		name, back := fc.d.Power.Relays.IssuePermit(delegate, permit)
		defer back()
		q.Permit = name
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout+fc.d.Config.Current().Heartbeat.IOTimeout)
	defer cancel()
	return fc.d.Peers.LeavePill.Call(ctx, delegate, q)
}

// ServeLeavePill writes a pill to this agent's stores on behalf of the master, which confirms it right
// before the write.
func (fc *Fencer) ServeLeavePill(ctx context.Context, from haven.HostID, q peer.LeavePillRequest) (peer.LeavePillAnswer, error) {
	if master, ok := fc.d.Consensus.Master(); !ok || master != from {
		return peer.LeavePillAnswer{}, fmt.Errorf("write a poison pill for %s: %s is not the master: %w", q.Host, from, haven.ErrNotMaster)
	}
	if err := fc.d.Executor.See(q.Term); err != nil {
		return peer.LeavePillAnswer{}, err
	}
	if _, ok := fc.d.Config.Current().Host(q.Host); !ok || q.Host == fc.d.Host || q.Attempt < 0 {
		return peer.LeavePillAnswer{}, fmt.Errorf("write a poison pill for %s, attempt %d: %w", q.Host, q.Attempt, haven.ErrNotFound)
	}
	if !q.Withdrawn {
		if err := fc.d.Power.PermitOf(from, q.Permit)(ctx); err != nil {
			return peer.LeavePillAnswer{Failed: []string{err.Error()}}, nil
		}
	}
	p := fc.WritePillLocally(ctx, storagebeat.Pill{
		Host: q.Host, Boot: q.Boot, Incident: q.Incident, Attempt: uint32(q.Attempt), Term: q.Term, Withdrawn: q.Withdrawn,
	})
	return peer.LeavePillAnswer{Stores: p.Stores, Failed: p.Failed, Open: p.Open}, nil
}

// AddPillOutcome adds the pill's outcome to the error of a failed fence attempt. An attempt that succeeded
// does not wait for the pill.
func AddPillOutcome(d *recovery.Done, pillNote func() string) {
	if d.Err == nil {
		return
	}
	if note := pillNote(); note != "" {
		d.Err = &withNote{d.Err, note}
	}
}

// withNote is an error with a note appended.
type withNote struct {
	error
	note string
}

func (e *withNote) Error() string { return e.error.Error() + "; " + e.note }

func (e *withNote) Unwrap() error { return e.error }
