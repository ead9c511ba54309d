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

// Bounds of a master that leaves pills.
const (
	// pillDelegates is how many agents are asked one after the other.
	pillDelegates = 3
	// unwantedFor is how long the judgement must speak against a pill before it is
	// taken back for that: what is taken back comes again with the next attempt only.
	// What the ledger says counts at once.
	unwantedFor = 2 * time.Second
	// withdrawEvery is how often it is looked at, and withdrawAgain how long is waited
	// after a store did not take it.
	withdrawEvery = time.Second
	withdrawAgain = 10 * time.Second
)

// LeftPill is a pill that this agent left, or may have left, as master.
type LeftPill struct {
	M        *consensus.Leadership
	Act      recovery.Fence
	unwanted time.Time // since when the judgement has spoken against it
	Tried    time.Time // when it was last taken back somewhere, and not everywhere
}

// SendPill leaves a pill for the host of a fence attempt, beside the ladder. What it
// returns waits for the end and tells it in a sentence, empty when the host obeys
// no pills. That a pill lies there proves nothing (P2).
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
	// Before it is written: also one whose write seems to fail is to be taken back.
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

// Posted is what became of one pill.
type Posted struct {
	Stores []string // that have it
	Failed []string // a sentence for each of the others
	Open   bool     // of some it is not known what lies there
}

func pillOf(m *consensus.Leadership, act recovery.Fence, withdrawn bool) storagebeat.Pill {
	return storagebeat.Pill{
		Host: act.Host, Boot: act.Boot, Incident: act.Incident, Attempt: uint32(act.N), Term: m.Term, Withdrawn: withdrawn,
	}
}

// post writes a pill to every store of this agent, and has another agent do it when
// that works nowhere.
func (fc *Fencer) post(ctx context.Context, p storagebeat.Pill, permit fencing.Permit) Posted {
	all := fc.PostHere(ctx, p)
	if len(all.Stores) > 0 {
		return all
	}
	all.Open = true // What this agent has no way to others may have written.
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

// ServeLeavePill leaves a pill on this agent's stores for the master, who is asked again
// right before.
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

func (p *SentPills) Keep(l LeftPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left[l.Act.Host] = l
}

// Take returns the pills that were left; change notes what became of one, unless
// another one took its place.
func (p *SentPills) Take() (all []LeftPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.left {
		all = append(all, l)
	}
	return all
}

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

// inherit takes over the pill that a master before this one left for a host, unless
// this one left another one since. A host that comes back with its stores and without
// its network hears of no new term: to it that pill stands until it is taken back.
func (p *SentPills) inherit(l LeftPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now, ok := p.left[l.Act.Host]; !ok || now.M != l.M {
		p.left[l.Act.Host] = l
	}
}

// MayLie lists the pills that masters may have left, as the ledger tells: of each
// host the one for the latest attempt to end its present boot.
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

// RunPillWithdrawal takes pills back that are not wanted any more, until ctx ends: those
// that this master left, and those of the masters before it (P7).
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

// review takes one pill back when the time has come.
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
		return // It is no business of this agent's then.
	}
	p := fc.post(ctx, pillOf(l.M, l.Act, true), nil)
	fc.d.Log.Info("a poison pill is taken back", "host", l.Act.Host, "incident", l.Act.Incident, "attempt", l.Act.N, "why", why, "stores", p.Stores, "failed", p.Failed)
	l.Tried = now
	fc.Sent.Change(l, !p.Open)
}

// Unwanted says why the ledger wants no pill for a fence attempt any more. While
// the incident waits for its next attempt, or for its VMs to run, the pill stays.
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

// WithPill adds to the end of a fence attempt what became of the pill. A proof does
// not wait for that.
func WithPill(d *recovery.Done, told func() string) {
	if d.Err == nil {
		return
	}
	if note := told(); note != "" {
		d.Err = &withNote{d.Err, note}
	}
}

// withNote is an error with something more to tell.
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

func NewSentPills() *SentPills {
	return &SentPills{left: map[haven.HostID]LeftPill{}, askers: map[haven.HostID]asker{}}
}

// ServeConfirmPill says whether a pill for the asking host stands, after this agent
// verified that it leads. A host whose agent reports again is not to be fenced.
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

// ConfirmPill is PillStands of an agent that leads. An agent that was just started, or
// that woke up, may ask before its first report is taken: it is not told to reset a
// host that is back (P4). A yes is only for one that goes on asking while its reports
// are not taken.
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

// asker is a host that asks about its pill again and again.
type asker struct {
	boot        haven.BootID
	first, last time.Time
}

// asking notes a question, and says for how long the host has been asking without a
// pause.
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
