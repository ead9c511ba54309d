package master

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// leaseCheckInterval is how often the master checks which hosts may hold a storage lease.
const leaseCheckInterval = time.Second

// RunLeaseChecks is the master's task that finds out which hosts must not hold a storage lease.
func (rn *Reconciler) RunLeaseChecks(ctx context.Context, m *Term) {
	Repeat(ctx, leaseCheckInterval, func() time.Duration {
		if !rn.d.Config.Current().Fencing.Lease {
			m.leaseObstacles.Store(nil)
			return 0
		}
		begun, cfg := time.Now(), rn.RecoveryConfig()
		facts := recovery.LeaseFacts{Voters: rn.d.Consensus.Voters(), NextHops: rn.d.NextHops(m)}
		rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
			m.leaseObstacles.Store(new(recovery.LeaseObstacles(s, *m.LastInput(), cfg, facts)))
		})
		return 20 * time.Since(begun) // A large cluster is checked less often.
	})
}

// addLease adds the state of a host's storage lease to its view.
func (rn *Reconciler) addLease(v *recovery.HostView, host haven.HostID, c detect.LeaseCount) {
	v.Lease.Count, v.Lease.Serial = c.TimeCount, c.Serial
	rn.d.Fencer.AddLeaseProbe(&v.Lease, host)
}

// recordLease commits what a report asks for its host's storage lease. The order of commits does not matter,
// because a lease that has ended can never be declared again.
func (sv *Server) recordLease(ctx context.Context, r *peer.Report) error {
	var command ledger.Command
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		end := ledger.EndLease{Host: r.Host, Boot: r.Boot, Serial: r.Lease.End}
		declare := ledger.DeclareLease{Host: r.Host, Boot: r.Boot, Lease: r.Lease.Declare}
		switch h := s.Hosts[r.Host]; {
		case h == nil:
		case end.Serial > h.Lease.Ended && end.Check(s) == nil:
			command = end
		case declare.Lease.Exists() && !h.Lease.Held.Exists() && declare.Check(s) == nil:
			command = declare
		}
	})
	if command == nil {
		return nil
	}
	if _, err := sv.d.Consensus.Commit(ctx, command); err != nil { // The answer shows the host whether the ledger accepted it.
		return fmt.Errorf("record the storage lease of %s: %w", r.Host, err)
	}
	return nil
}

// leaseRecord returns what the ledger has about the storage lease of a boot.
func leaseRecord(s *ledger.State, id peer.Identity) peer.LeaseAnswer {
	h := s.Hosts[id.Host]
	if h == nil || h.Boot != id.Boot {
		return peer.LeaseAnswer{ConfirmedOff: h != nil && slices.Contains(h.PastBoots, id.Boot)} // Another machine has replaced it.
	}
	return peer.LeaseAnswer{Held: h.Lease.Held, Ended: h.Lease.Ended, Revoked: h.Lease.Revoked(), ConfirmedOff: h.HasProof()}
}

// permitLease adds to an answer whether the host should hold a storage lease.
func (sv *Server) permitLease(a *peer.LeaseAnswer, rule *recovery.WatchdogRule, h *ledger.Host) {
	m := sv.reconciler.CurrentTerm()
	if m == nil {
		return
	}
	obstacles := m.leaseObstacles.Load()
	if obstacles == nil {
		return
	}
	a.WhyNot = cmp.Or((*obstacles)[h.ID], rule.LeaseStandby(h), sv.d.Fencer.WhyHelperUnusable(h.ID))
	a.MayBegin = a.WhyNot == "" && time.Since(m.ReadyAt) >= collectReportsFor // Until then it may not know the voters' next hops.
}
