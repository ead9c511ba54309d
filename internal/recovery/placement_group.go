package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// The first start of a strict keep-together group decides the host of the whole group, so it must consider the other
// members.

// groupWait is the longest time for which a new master delays that start to have the hosts test their storage.
const groupWait = 5 * time.Second

// waitingCompanions returns the other members of a VM's strict keep-together groups that wait for a start.
func (rs *restarter) waitingCompanions(s *ledger.State, vm *ledger.VM) (all []*ledger.VM) {
	groups := keptTogether(s, vm)
	if len(groups) == 0 {
		return nil
	}
	shared := func(g vmrestart.PlanGroup) bool { return slices.Contains(groups, g) }
	for _, id := range rs.vmIDs {
		other := s.VMs[id]
		waits := id != vm.ID && other.Phase == ledger.PhaseFreed && other.Desired == ledger.DesiredRunning
		if waits && slices.ContainsFunc(groupsOf(s, other), shared) {
			all = append(all, other)
		}
	}
	return all
}

// groupAwaitsStorageTests reports whether a VM's start must wait because this master is new, and does not know yet
// which hosts can use the disks of the VM's companions.
func (rs *restarter) groupAwaitsStorageTests(s *ledger.State, vm *ledger.VM) bool {
	if rs.now.Sub(rs.firstStep) >= groupWait || len(rs.waitingCompanions(s, vm)) == 0 {
		return false
	}
	rs.wake(100 * time.Millisecond)
	return slices.ContainsFunc(rs.hostIDs, func(id haven.HostID) bool {
		view := rs.in.Hosts[id]
		return view.Connected && view.StorageUntested && s.Hosts[id].Role != haven.RoleWitness
	})
}

// avoidStrandingGroup makes the hosts that cannot run one of a VM's waiting companions the last choice.
func (rs *restarter) avoidStrandingGroup(s *ledger.State, vm *ledger.VM, want *vmrestart.PlanVM) {
	for _, other := range rs.waitingCompanions(s, vm) {
		obstacles := rs.placement.startObstaclesByHost(s, other)
		for host := range withStorage(obstacles, other, rs.placement.hostsWithFaults, rs.in) {
			if want.Failed == nil {
				want.Failed = map[haven.HostID]int{}
			}
			want.Failed[host] += ledger.MaxAttempts + 1
		}
	}
}
