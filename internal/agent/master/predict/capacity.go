package predict

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// capacityInterval is how often the master checks whether host failures would be survived.
	capacityInterval = 10 * time.Second
	// After a capacity or readiness check, its task pauses for at least this many times the duration of the
	// check. Together, the two tasks therefore use at most a tenth of one CPU.
	capacityPauseFactor, readinessPauseFactor = 30, 15
)

// CapacityCache holds the latest capacity check. It is informational, and never blocks a recovery.
type CapacityCache struct {
	latest atomic.Pointer[CapacityResult]
}

// CapacityResult is the result of one capacity check.
type CapacityResult struct {
	term  *master.Term
	input recovery.PlanningInput
	// left is the other input: the VMs that forecasts have left without a host.
	left map[haven.HostID][]vmrestart.Placement
	View client.Capacity
	at   time.Time
}

// Latest returns the latest result of the given term, or nil.
func (c *CapacityCache) Latest(m *master.Term) *CapacityResult {
	if found := c.latest.Load(); found != nil && m != nil && found.term == m {
		return found
	}
	return nil
}

// RegisterCapacityMetrics registers the capacity metrics. Those that need a check have values on the master
// only.
func (pl *Planner) RegisterCapacityMetrics(m *prom.Metrics) {
	read := func(value func(client.Capacity) float64) func(emit func(v float64, labels ...string)) {
		return func(emit func(v float64, labels ...string)) {
			if found := pl.CapacityCache.Latest(pl.d.Master.CurrentTerm()); found != nil {
				emit(value(found.View))
			}
		}
	}
	m.GaugesFunc("survived_host_failures",
		"Number of simultaneous host failures after which all VMs would still fit, up to restart.host_failures.", nil,
		read(func(c client.Capacity) float64 { return float64(c.Survived) }))
	m.GaugeFunc("planned_host_failures",
		"The value of restart.host_failures.", func() float64 { return float64(pl.d.Config.Current().Restart.HostFailures) })
	m.GaugesFunc("capacity_missing_bytes", "Memory that would be missing in the worst failure of restart.host_failures hosts.", nil,
		read(func(c client.Capacity) float64 {
			if len(c.Worst) == 0 {
				return 0
			}
			return float64(c.Worst[0].MissingMiB) * (1 << 20)
		}))
}

// RunCapacity is the master's task that checks the capacity, while restart.host_failures asks for it.
func (pl *Planner) RunCapacity(ctx context.Context, m *master.Term) {
	var alarm failover.CapacityAlarm
	master.Repeat(ctx, capacityInterval, func() time.Duration {
		begun := time.Now()
		if pl.d.Config.Current().Restart.HostFailures == 0 {
			alarm = failover.CapacityAlarm{}
		} else if found := pl.checkCapacity(m, pl.placementsOf(m)); found != nil && ctx.Err() == nil {
			if n := alarm.Step(begun, found.View); n != nil {
				pl.d.Notices.Publish(*n)
			}
		}
		return capacityPauseFactor * time.Since(begun)
	})
}

// planningInput returns the hosts and VMs as input for placement, with each VM restricted to the hosts
// that meet its needs. It also returns the assessments from which those restrictions come. ok is false
// before the term's first reconcile pass.
func (pl *Planner) planningInput(m *master.Term) (o recovery.PlanningInput, all master.Assessments, ok bool) {
	in := m.LastInput()
	if in == nil {
		return o, nil, false
	}
	pl.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		o, all = recovery.NewPlanningInput(s, *in, pl.d.Master.RecoveryConfig()), m.Assess(s, at, in.Hosts)
		recovery.OfferRollHosts(s, *in, o.Hosts)
		hostcheck.Restrict(&o, s, all)
	})
	return o, all, true
}

// checkCapacity updates the cached result. It plans again only if the input has changed. p may be nil.
func (pl *Planner) checkCapacity(m *master.Term, p *placements) *CapacityResult {
	o, assessed, ok := pl.planningInput(m)
	if !ok {
		return nil
	}
	for i := range o.Hosts {
		o.Hosts[i].LoadPercent = 0 // It changes constantly, and affects only the order of hosts.
	}
	found := &CapacityResult{term: m, input: o, at: time.Now()}
	if p != nil {
		found.left = p.forecasts.left
	}
	if last := pl.CapacityCache.Latest(m); last != nil && reflect.DeepEqual(last.input, o) && reflect.DeepEqual(last.left, found.left) {
		found.View = last.View
	} else {
		o.VMs = hostcheck.WithoutUnchecked(o.VMs, assessed)
		var checked client.Capacity
		assessed.Summarize(&checked)
		found.View = failover.Capacity(o, found.left, checked, pl.d.Config.Current().Restart.HostFailures)
	}
	pl.CapacityCache.latest.Store(found)
	return found
}

// ViewCapacity returns the latest result for the API.
func (pl *Planner) ViewCapacity() (any, error) {
	m := pl.d.Master.CurrentTerm()
	if m == nil {
		return nil, fmt.Errorf("only the master can check the capacity: %w", haven.ErrUnavailable)
	}
	pl.currentPlacements(m) // After a change of policy, this brings the capacity up to date.
	v := client.Capacity{Failures: pl.d.Config.Current().Restart.HostFailures, Sentence: "Capacity has not been checked yet."}
	if found := pl.CapacityCache.Latest(m); found != nil {
		v = found.View
		v.Age = client.MillisOf(time.Since(found.at))
		v.Sentence += cmp.Or(pl.QuorumWarning(), failover.CapacityCaveat(v, pl.Readiness()))
	} else if v.Failures == 0 {
		v.Sentence = "It is not watched: restart.host_failures is 0."
	}
	if _, assessed, ok := pl.planningInput(m); ok {
		assessed.Summarize(&v)
	}
	return v, nil
}
