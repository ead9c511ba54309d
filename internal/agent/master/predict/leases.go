package predict

import (
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// leaseBeginsWithin is how long a host may take to declare a storage lease after an election, a restart of its agent
// or a standby.
const leaseBeginsWithin = 20 * time.Second

// leaseGaps remembers since when each host has lacked a storage lease, during one master term.
type leaseGaps struct {
	mu    sync.Mutex
	term  *master.Term
	since map[haven.HostID]leaseGap
}

type leaseGap struct {
	boot  haven.BootID
	began time.Time
}

// isRecent records whether a host lacks a lease now. It reports whether it does, and has for only a short time.
func (g *leaseGaps) isRecent(m *master.Term, h *ledger.Host, lacks bool, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.term != m {
		g.term, g.since = m, map[haven.HostID]leaseGap{}
	}
	if !lacks {
		delete(g.since, h.ID)
		return false
	}
	if gap, known := g.since[h.ID]; !known || gap.boot != h.Boot {
		g.since[h.ID] = leaseGap{h.Boot, now}
	}
	return now.Sub(g.since[h.ID].began) < leaseBeginsWithin
}

// addLeaseFacts adds, for each host without a storage lease, whether that state will pass.
func (pl *Planner) addLeaseFacts(m *master.Term, s *ledger.State, in recovery.Input, f *recovery.Facts) {
	f.LeaseTerm = pl.d.Config.Current().LeaseTerm()
	rule := recovery.WatchdogRule{State: s, Input: in, MasterSince: m.ReadyAt, Voters: f.Voters, StoreVotes: f.VotingStore != ""}
	for id, facts := range f.Hosts {
		h := s.Hosts[id]
		if h == nil || h.Role == haven.RoleWitness {
			continue
		}
		lacks := f.LeaseTerm > 0 && !in.Hosts[id].KeepsLease(h)
		if lacks {
			facts.LeaseStandby = rule.OnlyLeaseStandby(h)
		}
		facts.LeaseAwaited = pl.leaseGaps.isRecent(m, h, lacks && facts.LeaseStandby == "", time.Now())
		f.Hosts[id] = facts
	}
}
