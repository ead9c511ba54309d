package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// avoidStrandingGroup ranks those hosts last that cannot run another waiting VM of a strict affinity
// group, while that VM's own host could. The first start decides the host of the whole group.
func (rs *restarter) avoidStrandingGroup(s *ledger.State, vm *ledger.VM, want *vmrestart.PlanVM) {
	groups := keptTogether(s, vm)
	if len(groups) == 0 {
		return
	}
	shared := func(g vmrestart.PlanGroup) bool { return slices.Contains(groups, g) }
	for _, id := range rs.vmIDs {
		other := s.VMs[id]
		waits := id != vm.ID && other.Phase == ledger.PhaseFreed && other.Desired == ledger.DesiredRunning
		if !waits || !rs.in.Hosts[other.LastHost].Connected || !slices.ContainsFunc(groupsOf(s, other), shared) {
			continue
		}
		for host := range rs.placement.lacks(s, other) {
			if want.Failed == nil {
				want.Failed = map[haven.HostID]int{}
			}
			want.Failed[host] += ledger.MaxAttempts + 1
		}
	}
}
