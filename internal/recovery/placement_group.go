package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// avoidStrandingGroup helps to place a VM of a strict affinity group, whose first start decides the host of the
// whole group. If another member is waiting to start too, the hosts that cannot run that member become the last
// choice. That applies only while the member's previous host is connected, and so could run it.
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
		for host := range rs.placement.startObstaclesByHost(s, other) {
			if want.Failed == nil {
				want.Failed = map[haven.HostID]int{}
			}
			want.Failed[host] += ledger.MaxAttempts + 1
		}
	}
}
