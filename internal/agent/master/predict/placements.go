package predict

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// placements holds the planned outcome of each host's failure. It is immutable.
type placements struct {
	term *master.Term
	// policyChanges is what Planner.policyChanges was before the ledger was read. No answer may rest on placements
	// with a lower count than there was when its request arrived.
	policyChanges uint64
	stranded      map[haven.HostID][]failover.VM
	unchecked     map[haven.HostID]int
	locks         map[haven.HostID]hostLocks
	offline       map[haven.HostID][]string
	forecasts     forecasts
}

// PolicyChanged makes all later answers take account of a VM's policy that has just been committed. It plans nothing:
// whoever asks next plans as much as the question needs.
func (pl *Planner) PolicyChanged(ctx context.Context, vm haven.VMID) {
	if m := pl.readyTerm(); m != nil {
		ctx, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
		defer cancel()
		pl.d.Survey.Recheck(ctx, m, vm) // The policy may allow hosts that were not checked for the VM.
	}
	pl.policyChanges.Add(1)
}

// PoliciesChanged is like PolicyChanged, for any number of VMs.
func (pl *Planner) PoliciesChanged(ctx context.Context) {
	if m := pl.readyTerm(); m != nil {
		ctx, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
		defer cancel()
		pl.d.Survey.Round(ctx, m, nil)
	}
	pl.policyChanges.Add(1)
}

// planEachFailure plans for the failure of each host. It returns the time spent computing, without
// the wait for other hosts.
func (pl *Planner) planEachFailure(ctx context.Context, m *master.Term) time.Duration {
	begun, changes := time.Now(), pl.policyChanges.Load()
	o, assessed, ok := pl.planningInput(m)
	if !ok {
		return 0
	}
	last := cmp.Or(pl.placementsOf(m), &placements{})
	asked := time.Now()
	locks := pl.refreshLocks(ctx, o, last.locks)
	waited := time.Since(asked)
	p := pl.newPlacements(m, changes, o, assessed, locks)
	pl.alignCapacity(last, p, len(o.Hosts))
	if ctx.Err() == nil { // Otherwise hosts had no time to report their locks.
		pl.placements.Store(p)
	}
	return time.Since(begun) - waited
}

// currentPlacements returns the placements of all hosts, or nil before the first. If a policy has changed since they
// were made, it plans again. That asks no host.
func (pl *Planner) currentPlacements(m *master.Term) *placements {
	wanted := pl.policyChanges.Load()
	if p := pl.placementsOf(m); p == nil || p.policyChanges >= wanted {
		return p
	}
	pl.replanning.Lock()
	defer pl.replanning.Unlock()
	last := pl.placementsOf(m)
	if last == nil || last.policyChanges >= wanted {
		return last
	}
	changes := pl.policyChanges.Load()
	o, assessed, _ := pl.planningInput(m)
	p := pl.newPlacements(m, changes, o, assessed, last.locks)
	pl.alignCapacity(last, p, len(o.Hosts))
	pl.placements.CompareAndSwap(last, p) // Others would have newer locks.
	return p
}

// placementsFor is like currentPlacements, but the result is valid only for the given hosts, and no others are planned.
func (pl *Planner) placementsFor(m *master.Term, hosts map[haven.HostID]bool) *placements {
	changes, last := pl.policyChanges.Load(), pl.placementsOf(m)
	if last == nil || last.policyChanges >= changes {
		return last
	}
	in, assessed := m.LastInput(), m.Assessed()
	var o recovery.PlanningInput
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		o = recovery.NewPlanningInputFor(s, *in, pl.d.Master.RecoveryConfig(), hosts)
		recovery.OfferRollHosts(s, *in, o.Hosts)
		hostcheck.Restrict(&o, s, assessed)
	})
	return pl.newPlacements(m, changes, o, assessed, last.locks)
}

// newPlacements plans for the failure of each host that has VMs in o. It modifies those.
func (pl *Planner) newPlacements(m *master.Term, policyChanges uint64, o recovery.PlanningInput, assessed master.Assessments,
	locks map[haven.HostID]hostLocks,
) *placements {
	p := &placements{term: m, policyChanges: policyChanges, unchecked: map[haven.HostID]int{}, locks: locks}
	for i, vm := range o.VMs {
		if assessed[vm.ID].State == client.FailoverUnchecked {
			p.unchecked[vm.Last]++
			o.VMs[i].Priority = haven.PriorityOff // The VM is not placed, but its placement groups still restrict other VMs.
		}
	}
	unplaced := o.Unplaced()
	p.forecasts = pl.forecastContested(m, o, unplaced)
	maps.Copy(unplaced, p.forecasts.left)
	p.offline = o.RestartedOffline(unplaced)
	p.stranded = failover.Stranded(o, unplaced, func(id haven.HostID) []client.LockWait { return locks[id].Waits })
	markFailingStorage(p.stranded, assessed, m.LastInput())
	return p
}

// alignCapacity checks the capacity again if the placements have changed. The status shows capacity beside readiness,
// and the two should agree.
func (pl *Planner) alignCapacity(last, next *placements, hosts int) {
	changed := !reflect.DeepEqual(last.stranded, next.stranded) || !maps.Equal(last.unchecked, next.unchecked)
	if changed && pl.CapacityCache.Latest(next.term) != nil && hosts <= maxFullRefreshHosts {
		pl.checkCapacity(next.term, next)
	}
}

// placementsOf returns the latest placements of a term, which may predate a change of policy, or nil.
func (pl *Planner) placementsOf(m *master.Term) *placements {
	if p := pl.placements.Load(); p != nil && p.term == m {
		return p
	}
	return nil
}
