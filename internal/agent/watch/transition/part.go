// Package transition decides when a change of timing settings or heartbeat stores is complete. Hosts adopt a
// change one by one, so [config.Live] keeps the longer timeouts and the removed stores in use until all live
// hosts have it. That period is the transition, and afterwards the change is "settled". A "pace" is one
// combination of timing and stores. See docs/dev/decisions/0037-live-settings.md.
package transition

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID
	Log    *slog.Logger
	// SaveSettled stores a [config.Config.SettledMark] for the helper. Optional.
	SaveSettled func(mark string) error

	Ledger *ledger.Store

	Consensus  *consensus.Node
	Detector   *detect.Loop
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	SelfFence  *selffence.Guard
}

// Tracker reports this host's progress and, on the master, follows that of all hosts.
type Tracker struct {
	d       *Deps
	settled chan string // the mark that Run saves next

	mu    sync.Mutex
	round round
}

// round is the master's view of one change in one term.
type round struct {
	term         *consensus.Leadership
	paceID       string
	ready        map[haven.HostID]bool
	pendingSteps map[haven.HostID]string // what the other hosts last reported
	blocker      haven.HostID            // the host that waitsFor found last
	settled      bool
}

// New returns the part. It does no I/O.
func New(d Deps) *Tracker { return &Tracker{d: &d, settled: make(chan string, 1)} }

// Pace returns what this host reports about its timing and stores; nil if they come from a file.
func (t *Tracker) Pace() *peer.Pace {
	cfg := t.d.Config.Current()
	if !cfg.Managed() && cfg.Transition() == nil {
		return nil
	}
	p := &peer.Pace{ID: cfg.TimingID(), Transition: cfg.Transition()}
	// An agent that restarted has no transition, but its watchdog may still name a removed store.
	if cfg.Hosts[t.d.Host].Role != haven.RoleWitness {
		p.PendingStep = t.pendingStoreStep(cmp.Or(p.Transition, &config.Transition{}))
	}
	return p
}

// pendingStoreStep returns what this host must still do about its stores, or "".
func (t *Tracker) pendingStoreStep(change *config.Transition) string {
	var removed, stay, works []string
	for _, s := range t.d.Heartbeats.Snapshots() {
		if slices.Contains(change.Removed, s.Store) {
			removed = append(removed, heartbeat.StoreID(s))
			continue
		}
		if stay = append(stay, heartbeat.StoreID(s)); s.Health.OwnReadBack == haven.Yes {
			works = append(works, s.Store)
		}
	}
	free := t.d.SelfFence.Watchdog.RetireStores(removed, stay)
	for _, name := range change.Added {
		if !slices.Contains(works, name) && !slices.Contains(change.Removed, name) {
			return "cannot write to store " + name + " yet"
		}
	}
	if !free {
		return "has a watchdog that still relies on a removed store"
	}
	return ""
}

// Observe handles a host's report on the master. It sets ack.Settled if the change is complete on all hosts,
// or ack.Transition if it is not and the host has lost its transition state in a restart.
func (t *Tracker) Observe(host haven.HostID, p *peer.Pace, ack *peer.Ack) {
	term := t.d.Consensus.Leading()
	if p == nil || term == nil {
		return
	}
	if cfg := t.d.Config.Current(); p.Transition == nil && cfg.Transition() == nil {
		ack.SettledPaceID = cfg.TimingID() // The host's helper may still wait for it.
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.roundOf(term)
	if p.ID != r.paceID {
		return
	}
	if !r.settled {
		if p.Transition != nil {
			t.d.Config.Join(*p.Transition)
		}
		// The report shows that the host outlived any earlier suspicion.
		r.pendingSteps[host] = p.PendingStep
		r.ready[host] = r.ready[host] || (p.PendingStep == "" && !t.hasIncident(host))
		if t.blockingHost(r) != "" {
			if p.Transition == nil {
				ack.Transition = t.d.Config.Current().Transition()
			}
			return
		}
		r.settled = true
		t.d.Log.Info("all live hosts run the new timing and stores; the previous ones no longer apply")
	}
	t.d.Config.EndTransition(r.paceID)
	ack.SettledPaceID = r.paceID
}

// roundOf returns the round of a term and the present configuration. The caller holds t.mu.
func (t *Tracker) roundOf(term *consensus.Leadership) *round {
	cfg := t.d.Config.Current()
	// A change and its rollback give the same ID again, but a new transition.
	if id, r := cfg.TimingID(), &t.round; r.term != term || r.paceID != id || (r.settled && cfg.Transition() != nil) {
		t.round = round{term: term, paceID: id, ready: map[haven.HostID]bool{}, pendingSteps: map[haven.HostID]string{}}
	}
	return &t.round
}

func (t *Tracker) hasIncident(host haven.HostID) (open bool) {
	t.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		open = slices.ContainsFunc(s.OpenIncidents(), func(in *ledger.Incident) bool { return in.Host == host && in.Proof == nil })
	})
	return open
}

// blockingHost returns a hypervisor that may be alive and is not ready, or "". Every report asks, so it
// tries the previous answer first.
func (t *Tracker) blockingHost(r *round) haven.HostID {
	t.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		blocks := func(id haven.HostID) bool {
			h := s.Hosts[id]
			return !r.ready[id] && h != nil && !h.ConfirmedOff() && t.d.Detector.Verdict(id) != haven.VerdictShutdown
		}
		if blocks(r.blocker) {
			return
		}
		r.blocker = ""
		all := t.d.Hosts.Hypervisors()
		if i := slices.IndexFunc(all, blocks); i >= 0 {
			r.blocker = all[i]
		}
	})
	return r.blocker
}

// WhyWaiting returns, on the master, why the previous timing and stores still apply, or "".
func (t *Tracker) WhyWaiting() string {
	term := t.d.Consensus.Leading()
	if term == nil || t.d.Config.Current().Transition() == nil {
		return ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.roundOf(term)
	host := t.blockingHost(r)
	why := r.pendingSteps[host]
	switch {
	case host == "":
		return ""
	case why != "":
	case t.hasIncident(host):
		why = "has an open incident"
	default:
		why = "has not reported that it runs the new settings"
	}
	return fmt.Sprintf("longer times and removed stores still apply, because %s %s", host, why)
}
