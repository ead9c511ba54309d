package predict

import (
	"maps"
	"reflect"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// forecasts holds the forecasts for the hosts whose VMs would compete for room. It is immutable.
type forecasts struct {
	// left has the VMs that would find no host. Each host with a forecast has an entry.
	left map[haven.HostID][]vmrestart.Placement
	// The forecasts stay valid while these are unchanged.
	input recovery.PlanningInput
	at    ledger.Position
}

// forecastContested makes the forecast that a plan would make, for each host where the planner alone might give
// another answer. That includes the hosts in unplaced, the planner's result. Large clusters do without, because a
// forecast for each host would take minutes there.
func (pl *Planner) forecastContested(m *master.Term, o recovery.PlanningInput, unplaced map[haven.HostID][]vmrestart.Placement) forecasts {
	if len(o.Hosts) > maxFullRefreshHosts {
		return forecasts{}
	}
	contested := slices.AppendSeq(o.Contested(), maps.Keys(unplaced))
	slices.Sort(contested)
	contested = slices.Compact(contested)
	if len(contested) == 0 {
		return forecasts{}
	}
	next := forecasts{left: map[haven.HostID][]vmrestart.Placement{}, input: o}
	next.input.Hosts = slices.Clone(o.Hosts)
	for i := range next.input.Hosts { // These are measured, and change constantly.
		next.input.Hosts[i].LoadPercent, next.input.Hosts[i].HostExcessMiB = 0, 0
	}
	pl.d.Ledger.View(func(_ *ledger.State, at ledger.Position) { next.at = at })
	if last := pl.placementsOf(m); last != nil && last.forecasts.at == next.at && reflect.DeepEqual(last.forecasts.input, next.input) {
		return last.forecasts
	}
	forecasters := make([]*recovery.Forecaster, len(contested))
	pl.predict(m, func(_ *ledger.State, p *recovery.Predictor) {
		for i, host := range contested {
			forecasters[i] = p.Forecaster(o, []haven.HostID{host})
		}
	})
	for i, host := range contested {
		if left, err := forecasters[i].Unplaced(); err == nil { // Otherwise the planner's answer stands, and a plan shows the error.
			next.left[host] = left
		}
	}
	return next
}
