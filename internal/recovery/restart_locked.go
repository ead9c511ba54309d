package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// A VM whose disks are still locked is tried again every LockRetry, and has no host in between. It keeps its place
// on the host that it was given. Otherwise, whichever VM happened to be tried when the locks expired would get that
// place, whatever the priorities and the plan said.

// keepPlaceFor is how long after its last attempt such a VM keeps its place. By then it waits for something else.
const keepPlaceFor = 5 * LockRetry

// keepsPlace reports whether a VM is between two attempts on locked disks.
func (rs *restarter) keepsPlace(vm *ledger.VM) bool {
	if !awaitsStart(vm) || vm.Freed.By != ledger.FreedByFailure || len(vm.Attempts) == 0 {
		return false
	}
	last := vm.Attempts[len(vm.Attempts)-1]
	return last.DisksLocked && !last.CountsAgainstLimit() && rs.now.Sub(rs.inventories.phaseSince(vm.ID)) < keepPlaceFor
}

// withKeptPlaces counts the VMs that keep their place on their hosts, except for those that are being planned.
func (rs *restarter) withKeptPlaces(s *ledger.State, hosts []vmrestart.PlanHost, planned map[haven.VMID]queued) []vmrestart.PlanHost {
	ordered := rs.orderedInThisStep()
	for _, id := range rs.vmIDs {
		vm := s.VMs[id]
		if _, isPlanned := planned[id]; isPlanned || !rs.keepsPlace(vm) || rs.startedByHand(s, vm) {
			continue
		}
		target, starts := ordered[id]
		if !starts {
			target = vm.Freed.Host
		}
		if i := slices.IndexFunc(hosts, func(h vmrestart.PlanHost) bool { return h.ID == target }); i >= 0 {
			rs.keepPlace(s, &hosts[i], vm, starts)
		}
	}
	return hosts
}

// startedByHand reports whether a waiting VM has a claim, or was found running in this step. It then counts on that
// host instead.
func (rs *restarter) startedByHand(s *ledger.State, vm *ledger.VM) bool {
	return s.ClaimOn(vm.ID).Host != "" || slices.ContainsFunc(rs.out.Commands, func(c ledger.Command) bool {
		found, _ := foundRunning(s, c)
		return found == vm
	})
}

func (rs *restarter) keepPlace(s *ledger.State, h *vmrestart.PlanHost, vm *ledger.VM, starts bool) {
	if starts {
		h.Starting++
	}
	if !slices.Contains(h.Returning, vm.ID) { // The room of a returning VM is counted already.
		h.TakeMemory(memoryOf(vm, rs.cfg.OverheadMiB))
		h.VCPUs += vm.VCPUs
	}
	for _, g := range groupsOf(s, vm) {
		if h.Groups == nil {
			h.Groups = map[vmrestart.PlanGroup]int{}
		}
		h.Groups[g]++
	}
}

// orderedInThisStep returns the targets of the orders that this step has proposed so far.
func (rs *restarter) orderedInThisStep() map[haven.VMID]haven.HostID {
	targets := map[haven.VMID]haven.HostID{}
	for _, c := range rs.out.Commands {
		if commit, ok := c.(ledger.CommitOrder); ok {
			targets[commit.Order.VM] = commit.Order.Target
		}
	}
	return targets
}
