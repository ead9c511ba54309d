package fence

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// sentPill is a pill that this master or an earlier one wrote, or may have written.
type sentPill struct {
	term           *consensus.Leadership
	Act            recovery.Fence
	unwantedSince  time.Time // since when the detector has objected to it
	lastWithdrawal time.Time // of the last withdrawal, if that did not reach every store
}

// track tracks a pill in place of any earlier one for the same host.
func (p *sentPills) track(l sentPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byHost[l.Act.Host] = l
}

// list returns a copy of the tracked pills.
func (p *sentPills) list() (all []sentPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.byHost {
		all = append(all, l)
	}
	return all
}

// update updates a tracked pill, or forgets it if gone, unless a newer one has replaced it.
func (p *sentPills) update(l sentPill, gone bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, ok := p.byHost[l.Act.Host]
	switch {
	case !ok || now.term != l.term || now.Act != l.Act:
	case gone:
		delete(p.byHost, l.Act.Host)
	default:
		p.byHost[l.Act.Host] = l
	}
}

// inherit tracks the pill of an earlier master, unless this master has written one for the host since.
// A host that regains its stores but not its network learns of no new term, so it treats that pill as
// valid until it is withdrawn.
func (p *sentPills) inherit(l sentPill) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now, ok := p.byHost[l.Act.Host]; !ok || now.term != l.term {
		p.byHost[l.Act.Host] = l
	}
}

// sentPills tracks, on the master, the pills that it wrote and the hosts that ask about them.
type sentPills struct {
	mu     sync.Mutex
	byHost map[haven.HostID]sentPill
	askers map[haven.HostID]asker // bounded by the number of hosts
}

// newSentPills returns an empty set.
func newSentPills() *sentPills {
	return &sentPills{byHost: map[haven.HostID]sentPill{}, askers: map[haven.HostID]asker{}}
}

// attemptsWithPills returns the attempts whose pills may still be on a store, according to the ledger: for each
// host, the latest attempt to end its current boot.
func attemptsWithPills(s *ledger.State, obeys func(haven.HostID) bool) []recovery.Fence {
	latest, begun := map[haven.HostID]recovery.Fence{}, map[haven.HostID]time.Time{}
	for _, in := range s.Incidents {
		h := s.Hosts[in.Host]
		if len(in.Attempts) == 0 || h == nil || h.Boot != in.Boot || h.HasProof() || !obeys(in.Host) {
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
	// Hosts are never removed from this set. After pills are disabled for a host, it still obeys them until it
	// has received the new settings.
	obeyed := map[haven.HostID]bool{}
	config.Follow(ctx, config.Select(fc.d.Config, func(c *config.Config) map[haven.HostID]bool {
		for id, h := range c.Hosts {
			if h.Fencing.PoisonPill {
				obeyed[id] = true
			}
		}
		return maps.Clone(obeyed)
	}), fc.withdrawPills)
}

func (fc *Fencer) withdrawPills(ctx context.Context, obeyed map[haven.HostID]bool) {
	if len(obeyed) == 0 {
		return
	}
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
			fc.inheritPills(m, func(id haven.HostID) bool { return obeyed[id] })
		}
		for _, l := range fc.pills.list() {
			fc.withdrawIfDue(ctx, l, time.Now())
		}
	}
}

// inheritPills tracks the pills that earlier masters may have written. It does nothing if m is nil.
func (fc *Fencer) inheritPills(m *consensus.Leadership, obeys func(haven.HostID) bool) {
	if m == nil {
		return
	}
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, act := range attemptsWithPills(s, obeys) {
			fc.pills.inherit(sentPill{term: m, Act: act})
		}
	})
}

// withdrawIfDue withdraws a pill if that is due.
func (fc *Fencer) withdrawIfDue(ctx context.Context, l sentPill, now time.Time) {
	if fc.d.Consensus.Leading() != l.term {
		fc.pills.update(l, true)
		return
	}
	why := fc.whyUnwanted(l.Act)
	if why == "" {
		against := fc.d.Detector.Latest().WhyWithdrawPill(l.Act)
		switch {
		case against == "":
			l.unwantedSince = time.Time{}
		case l.unwantedSince.IsZero():
			l.unwantedSince = now
		case now.Sub(l.unwantedSince) >= unwantedFor:
			why = against
		}
		if why == "" {
			fc.pills.update(l, false)
			return
		}
	}
	if !l.lastWithdrawal.IsZero() && now.Sub(l.lastWithdrawal) < withdrawAgain {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, consensus.ApplyTimeout)
	defer cancel()
	if err := fc.d.Consensus.VerifyLeadership(ctx, l.term); err != nil {
		return // The next master takes care of it.
	}
	p := fc.writePillToStores(ctx, pillOf(l.term, l.Act, true), nil)
	fc.d.Log.Info("poison pill withdrawn", "host", l.Act.Host, "incident", l.Act.Incident, "attempt", l.Act.N, "why", why, "stores", p.Stores, "failed", p.Failed)
	l.lastWithdrawal = now
	fc.pills.update(l, !p.Open)
}

// whyUnwanted returns why the ledger no longer wants a pill for a fence attempt, or "". The pill stays
// while the incident waits for its next attempt or for its VMs to run.
func (fc *Fencer) whyUnwanted(act recovery.Fence) (why string) {
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in, h := s.Incidents[act.Incident], s.Hosts[act.Host]
		switch {
		case in == nil || !in.Open():
			why = "the incident is closed"
		case h == nil || h.Boot != act.Boot:
			why = "the host has rebooted"
		case s.BlockedByDisarm(act.Incident):
			why = "recovery was disarmed"
		case s.OutOfService(h):
			why = "the host is in maintenance"
		case !slices.ContainsFunc(in.Attempts, func(f ledger.FenceAttempt) bool { return f.N == act.N }):
			why = "the fencing attempt is not in the ledger"
		}
	})
	return why
}
