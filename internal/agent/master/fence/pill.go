package fence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/selffence"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

// Limits for writing and withdrawing poison pills.
const (
	// pillDelegates is how many other agents are asked in turn to write a pill.
	pillDelegates = 3
	// unwantedFor is how long the detector must object to a pill before it is withdrawn, since only
	// the next attempt writes it again. An objection in the ledger counts at once.
	unwantedFor = 2 * time.Second
	// withdrawEvery is how often pills are reviewed, and withdrawAgain the pause after a withdrawal
	// that failed on a store.
	withdrawEvery = time.Second
	withdrawAgain = 10 * time.Second
)

// LeftPill is a pill that this master or an earlier one wrote, or may have written.
type LeftPill struct {
	M        *consensus.Leadership
	Act      recovery.Fence
	unwanted time.Time // since when the detector has objected to it
	Tried    time.Time // of the last withdrawal, if that did not reach every store
}

// SendPill writes a pill for the host of a fence attempt while its devices are tried. The returned
// function waits for the write and describes the outcome; it returns "" if the host does not obey
// pills. A written pill proves nothing (P2).
func (fc *Fencer) SendPill(ctx context.Context, m *consensus.Leadership, act recovery.Fence) (told func() string) {
	if !fc.d.SelfFence.ObeysPills(act.Host) {
		return func() string { return "" }
	}
	done := make(chan string, 1)
	fc.d.Tasks.Go(func() { done <- fc.leavePill(ctx, m, act) })
	return func() string { return <-done }
}

func (fc *Fencer) leavePill(ctx context.Context, m *consensus.Leadership, act recovery.Fence) string {
	permit := func(ctx context.Context) error { return fc.mayFence(ctx, m, act) }
	if err := permit(ctx); err != nil {
		return "no poison pill was left: " + err.Error()
	}
	// Track it first: a write that seems to fail may still succeed, and must be withdrawn too.
	fc.Sent.Keep(LeftPill{M: m, Act: act})
	p := fc.post(ctx, pillOf(m, act, false), permit)
	where := "no poison pill could be left"
	if len(p.Stores) > 0 {
		where = "a poison pill lies on " + strings.Join(p.Stores, ", ")
	}
	if len(p.Failed) > 0 {
		where += "; " + strings.Join(p.Failed, "; ")
	}
	fc.d.Log.Warn("a poison pill is left for a host", "host", act.Host, "incident", act.Incident, "attempt", act.N, "stores", p.Stores, "failed", p.Failed)
	return where
}

// Posted is the outcome of writing one pill.
type Posted struct {
	Stores []string // that have it
	Failed []string // an error message for each of the others
	Open   bool     // the content of some store is unknown
}

func pillOf(m *consensus.Leadership, act recovery.Fence, withdrawn bool) storagebeat.Pill {
	return storagebeat.Pill{
		Host: act.Host, Boot: act.Boot, Incident: act.Incident, Attempt: uint32(act.N), Term: m.Term, Withdrawn: withdrawn,
	}
}

// post writes a pill to every store of this agent. If all writes fail, it asks other agents.
func (fc *Fencer) post(ctx context.Context, p storagebeat.Pill, permit fencing.Permit) Posted {
	all := fc.PostHere(ctx, p)
	if len(all.Stores) > 0 {
		return all
	}
	all.Open = true // Others may have written to stores that this agent cannot reach.
	for turn := range pillDelegates {
		delegate := fc.d.Power.Delegate(p.Host, power.Route{Turn: turn})
		if delegate == "" || ctx.Err() != nil {
			break
		}
		ans, err := fc.postThrough(ctx, delegate, p, permit)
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

// PostHere writes a pill to all of this agent's own stores at once. The monitors
// bound each write.
func (fc *Fencer) PostHere(ctx context.Context, p storagebeat.Pill) (all Posted) {
	keys := fc.d.SelfFence.SealKeys()
	if len(keys) == 0 {
		return Posted{Failed: []string{"there is no gossip key to seal a pill with"}}
	}
	p.By = fc.d.Host
	errs := make([]chan error, len(fc.d.Heartbeats.Monitors))
	for i, m := range fc.d.Heartbeats.Monitors {
		errs[i] = make(chan error, 1)
		fc.d.Tasks.Go(func() { errs[i] <- m.Post(ctx, p, keys[0]) })
	}
	for i, m := range fc.d.Heartbeats.Monitors {
		err := <-errs[i]
		if err == nil {
			all.Stores = append(all.Stores, m.Mailbox().Store)
			continue
		}
		all.Failed = append(all.Failed, err.Error())
		all.Open = all.Open || !errors.Is(err, storagebeat.ErrNoMailbox) && !errors.Is(err, storagebeat.ErrNewerPill)
	}
	return all
}

func (fc *Fencer) postThrough(ctx context.Context, delegate haven.HostID, p storagebeat.Pill, permit fencing.Permit) (ans peer.LeavePillAnswer, err error) {
	q := peer.LeavePillRequest{
		Host: p.Host, Boot: p.Boot, Incident: p.Incident, Attempt: int(p.Attempt), Term: p.Term, Withdrawn: p.Withdrawn,
	}
	if !p.Withdrawn {
		name, back := fc.d.Power.Relays.Lend(delegate, permit)
		defer back()
		q.Permit = name
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout+fc.d.Config.Heartbeat.IOTimeout)
	defer cancel()
	return fc.d.Peers.LeavePill.Call(ctx, delegate, q)
}

// ServeLeavePill writes a pill to this agent's stores on behalf of the master, which confirms it right
// before the write.
func (fc *Fencer) ServeLeavePill(ctx context.Context, from haven.HostID, q peer.LeavePillRequest) (peer.LeavePillAnswer, error) {
	if master, ok := fc.d.Consensus.Master(); !ok || master != from {
		return peer.LeavePillAnswer{}, fmt.Errorf("leave a pill for %s: %s is not the master: %w", q.Host, from, haven.ErrNotMaster)
	}
	if err := fc.d.Executor.See(q.Term); err != nil {
		return peer.LeavePillAnswer{}, err
	}
	if _, ok := fc.d.Config.Host(q.Host); !ok || q.Host == fc.d.Host || q.Attempt < 0 {
		return peer.LeavePillAnswer{}, fmt.Errorf("leave a pill for %s, attempt %d: %w", q.Host, q.Attempt, haven.ErrNotFound)
	}
	if !q.Withdrawn {
		if err := fc.d.Power.PermitOf(from, q.Permit)(ctx); err != nil {
			return peer.LeavePillAnswer{Failed: []string{err.Error()}}, nil
		}
	}
	p := fc.PostHere(ctx, storagebeat.Pill{
		Host: q.Host, Boot: q.Boot, Incident: q.Incident, Attempt: uint32(q.Attempt), Term: q.Term, Withdrawn: q.Withdrawn,
	})
	return peer.LeavePillAnswer{Stores: p.Stores, Failed: p.Failed, Open: p.Open}, nil
}

// Keep tracks a pill in place of any earlier one for the same host.
func (p *SentPills) Keep(l LeftPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left[l.Act.Host] = l
}

// Take returns a copy of the tracked pills.
func (p *SentPills) Take() (all []LeftPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.left {
		all = append(all, l)
	}
	return all
}

// Change updates a tracked pill, or forgets it if gone, unless a newer one has replaced it.
func (p *SentPills) Change(l LeftPill, gone bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, ok := p.left[l.Act.Host]
	switch {
	case !ok || now.M != l.M || now.Act != l.Act:
	case gone:
		delete(p.left, l.Act.Host)
	default:
		p.left[l.Act.Host] = l
	}
}

// inherit tracks the pill of an earlier master, unless this master has written one for the host since.
// A host that regains its stores but not its network learns of no new term, so it treats that pill as
// valid until it is withdrawn.
func (p *SentPills) inherit(l LeftPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now, ok := p.left[l.Act.Host]; !ok || now.M != l.M {
		p.left[l.Act.Host] = l
	}
}

// MayLie returns the attempts whose pills may still be on a store, according to the ledger: for each
// host, the latest attempt to end its current boot.
func MayLie(s *ledger.State, obeys func(haven.HostID) bool) []recovery.Fence {
	latest, begun := map[haven.HostID]recovery.Fence{}, map[haven.HostID]time.Time{}
	for _, in := range s.Incidents {
		h := s.Hosts[in.Host]
		if len(in.Attempts) == 0 || h == nil || h.Boot != in.Boot || h.ProvedDead() || !obeys(in.Host) {
			continue
		}
		last := in.Attempts[len(in.Attempts)-1]
		if at, found := begun[in.Host]; !found || last.BegunAt.After(at) {
			latest[in.Host], begun[in.Host] = recovery.Fence{Incident: in.ID, N: last.N, Host: in.Host, Boot: in.Boot}, last.BegunAt
		}
	}
	return slices.Collect(maps.Values(latest))
}

// RunPillWithdrawal withdraws pills that are no longer wanted, until ctx ends. That includes those of
// earlier masters (P7).
func (fc *Fencer) RunPillWithdrawal(ctx context.Context) {
	tick := time.NewTicker(withdrawEvery)
	defer tick.Stop()
	var heir *consensus.Leadership
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if m := fc.d.Consensus.Leading(); m != heir {
			heir = m
			fc.InheritPills(m)
		}
		for _, l := range fc.Sent.Take() {
			fc.review(ctx, l, time.Now())
		}
	}
}

// InheritPills tracks the pills that earlier masters may have written. It does nothing if m is nil.
func (fc *Fencer) InheritPills(m *consensus.Leadership) {
	if m == nil {
		return
	}
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, act := range MayLie(s, fc.d.SelfFence.ObeysPills) {
			fc.Sent.inherit(LeftPill{M: m, Act: act})
		}
	})
}

// review withdraws a pill if that is due.
func (fc *Fencer) review(ctx context.Context, l LeftPill, now time.Time) {
	if fc.d.Consensus.Leading() != l.M {
		fc.Sent.Change(l, true)
		return
	}
	why := fc.Unwanted(l.Act)
	if why == "" {
		against := fc.d.Detector.Latest().AgainstPill(l.Act)
		switch {
		case against == "":
			l.unwanted = time.Time{}
		case l.unwanted.IsZero():
			l.unwanted = now
		case now.Sub(l.unwanted) >= unwantedFor:
			why = against
		}
		if why == "" {
			fc.Sent.Change(l, false)
			return
		}
	}
	if !l.Tried.IsZero() && now.Sub(l.Tried) < withdrawAgain {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, consensus.ApplyTimeout)
	defer cancel()
	if err := fc.d.Consensus.VerifyLeadership(ctx, l.M); err != nil {
		return // The next master takes care of it.
	}
	p := fc.post(ctx, pillOf(l.M, l.Act, true), nil)
	fc.d.Log.Info("a poison pill is taken back", "host", l.Act.Host, "incident", l.Act.Incident, "attempt", l.Act.N, "why", why, "stores", p.Stores, "failed", p.Failed)
	l.Tried = now
	fc.Sent.Change(l, !p.Open)
}

// Unwanted returns why the ledger no longer wants a pill for a fence attempt, or "". The pill stays
// while the incident waits for its next attempt or for its VMs to run.
func (fc *Fencer) Unwanted(act recovery.Fence) (why string) {
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in, h := s.Incidents[act.Incident], s.Hosts[act.Host]
		switch {
		case in == nil || !in.Open():
			why = "the incident is closed"
		case h == nil || h.Boot != act.Boot:
			why = "the host has another boot"
		case s.Stopped(act.Incident):
			why = "recovery was disarmed"
		case h.Maintenance != nil:
			why = "the host is in maintenance"
		case !slices.ContainsFunc(in.Attempts, func(f ledger.FenceAttempt) bool { return f.N == act.N }):
			why = "the ledger knows no such attempt"
		}
	})
	return why
}

// WithPill adds the pill's outcome to the error of a failed fence attempt. An attempt that succeeded
// does not wait for the pill.
func WithPill(d *recovery.Done, told func() string) {
	if d.Err == nil {
		return
	}
	if note := told(); note != "" {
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

// SentPills tracks, on the master, the pills that it wrote and the hosts that ask about them.
type SentPills struct {
	mu     sync.Mutex
	left   map[haven.HostID]LeftPill
	askers map[haven.HostID]asker // bounded by the number of hosts
}

// NewSentPills returns an empty set.
func NewSentPills() *SentPills {
	return &SentPills{left: map[haven.HostID]LeftPill{}, askers: map[haven.HostID]asker{}}
}

// ServeConfirmPill verifies this agent's leadership and answers whether the calling host's pill is
// still valid. A host whose agent reports again must not be fenced.
func (fc *Fencer) ServeConfirmPill(ctx context.Context, from haven.HostID, q peer.PillRequest) (peer.PillAnswer, error) {
	m := fc.d.Consensus.Leading()
	if m == nil {
		return peer.PillAnswer{}, haven.ErrNotMaster
	}
	if err := fc.d.Consensus.VerifyLeadership(ctx, m); err != nil {
		return peer.PillAnswer{}, err
	}
	ans, err := fc.ConfirmPill(from, q, time.Now())
	ans.Term = m.Term
	return ans, err
}

// ConfirmPill is ServeConfirmPill after the leadership check. An agent that has just started or
// resumed may ask before its first report is accepted, and must not be told to reset a host that is
// back (P4). So a pill is confirmed only to a host that keeps asking while none of its reports is
// accepted.
func (fc *Fencer) ConfirmPill(from haven.HostID, q peer.PillRequest, now time.Time) (ans peer.PillAnswer, err error) {
	asking := fc.Sent.asking(from, q.Boot, now)
	rep := fc.d.Evidence.ReportOf(from)
	if rep != nil && rep.Boot == q.Boot && now.Sub(rep.At) <= fc.d.Hosts.ConnectedFor() {
		ans.Why = "the host's agent reports to the master"
	} else if err := fc.CheckAttempt(recovery.Fence{Incident: q.Incident, N: q.Attempt, Host: from, Boot: q.Boot}); err != nil {
		ans.Why = err.Error()
	} else if asking < selffence.PillAskedFor {
		return ans, fmt.Errorf("%s reaches its master, so its report is waited for: %w", from, haven.ErrUnavailable)
	} else {
		ans.Stands = true
	}
	return ans, nil
}

// asker is a host that keeps asking about its pill.
type asker struct {
	boot        haven.BootID
	first, last time.Time
}

// asking records a request and returns how long the host has been asking without a pause.
func (p *SentPills) asking(host haven.HostID, boot haven.BootID, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	k, known := p.askers[host]
	if !known || k.boot != boot || now.Sub(k.last) > selffence.PillAskTimeout+2*selffence.PillInterval {
		k = asker{boot: boot, first: now}
	}
	k.last = now
	p.askers[host] = k
	return now.Sub(k.first)
}
