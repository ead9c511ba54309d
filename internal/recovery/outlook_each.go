package recovery

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// likelyTargets is how many of the hosts with the most free memory are tried first.
const likelyTargets = 24

// Unplaced plans for the failure of each host alone, and returns the VMs that would find no other
// host. VMs that a policy keeps on their host or does not restart are left out.
func (o PlanningInput) Unplaced() map[haven.HostID][]vmrestart.Placement {
	x := indexPlanningInput(o)
	all := map[haven.HostID][]vmrestart.Placement{}
	for host := range x.on {
		if left := x.unplaced(host); len(left) > 0 {
			all[host] = left
		}
	}
	return all
}

// Contested returns the hosts whose VMs would compete for room if the host failed. For those, Unplaced is only an
// estimate, because a restart places a few VMs at a time and follows the start order. A Forecaster does that too.
func (o PlanningInput) Contested() (hosts []haven.HostID) {
	on := map[haven.HostID][]vmrestart.PlanVM{}
	for i := range o.VMs {
		if vm := &o.VMs[i]; meantToFailOver(vm) {
			on[vm.Last] = append(on[vm.Last], *vm)
		}
	}
	for i, h := range o.Hosts {
		if len(on[h.ID]) > 1 && vmrestart.OrderMatters(on[h.ID], slices.Concat(o.Hosts[:i], o.Hosts[i+1:]), o.Limits) {
			hosts = append(hosts, h.ID)
		}
	}
	return hosts
}

func meantToFailOver(vm *vmrestart.PlanVM) bool {
	return !Pinned(*vm) && vm.Priority != haven.PriorityOff
}

// planningIndex lets one host's failure be planned without looking at the whole cluster.
type planningIndex struct {
	PlanningInput
	hosts   map[haven.HostID]*vmrestart.PlanHost
	roomy   []haven.HostID
	on      map[haven.HostID][]*vmrestart.PlanVM
	members map[vmrestart.PlanGroup][]*vmrestart.PlanVM
}

func indexPlanningInput(o PlanningInput) planningIndex {
	x := planningIndex{
		PlanningInput: o, hosts: map[haven.HostID]*vmrestart.PlanHost{},
		on: map[haven.HostID][]*vmrestart.PlanVM{}, members: map[vmrestart.PlanGroup][]*vmrestart.PlanVM{},
	}
	for i := range o.Hosts {
		h := &o.Hosts[i]
		x.hosts[h.ID] = h
		if h.Refuses == "" {
			x.roomy = append(x.roomy, h.ID)
		}
	}
	slices.SortStableFunc(x.roomy, func(a, b haven.HostID) int { return cmp.Compare(x.hosts[b].FreeMiB, x.hosts[a].FreeMiB) })
	x.roomy = x.roomy[:min(len(x.roomy), likelyTargets)]
	for i := range o.VMs {
		vm := &o.VMs[i]
		if meantToFailOver(vm) {
			x.on[vm.Last] = append(x.on[vm.Last], vm)
		}
		for _, g := range vm.Groups {
			x.members[g] = append(x.members[g], vm)
		}
	}
	return x
}

// unplaced plans with the likely targets first. It plans with all hosts only if a VM is left over
// and other hosts could change that.
func (x planningIndex) unplaced(failed haven.HostID) []vmrestart.Placement {
	vms := make([]vmrestart.PlanVM, 0, len(x.on[failed]))
	targets := map[haven.HostID]bool{}
	added := map[haven.VMID]bool{}
	restricted := true
	var previous []haven.HostID
	for _, vm := range x.on[failed] {
		vms = append(vms, *vm)
		only := vm.Checked
		if only == nil {
			only = vm.Allowed
		}
		if len(only) == 0 {
			only, restricted = x.roomy, false
		}
		if !slices.Equal(only, previous) { // The VMs of one host mostly have the same targets.
			for _, id := range only {
				targets[id] = true
			}
		}
		previous = only
		for _, g := range vm.Groups { // The planner must see where the other members run.
			for _, m := range x.members[g] {
				if m.Last != failed && !added[m.ID] {
					vms = append(vms, *m)
					added[m.ID] = true
					targets[m.Last] = true
				}
			}
		}
	}
	plan := func(hosts []vmrestart.PlanHost) []vmrestart.Placement {
		return slices.DeleteFunc(vmrestart.PlanFailure(hosts, vms, x.Limits, []haven.HostID{failed}), func(p vmrestart.Placement) bool { return p.Host != "" })
	}
	if len(x.Hosts) > likelyTargets {
		hosts := make([]vmrestart.PlanHost, 0, len(targets))
		for id := range targets {
			if h := x.hosts[id]; h != nil {
				hosts = append(hosts, *h)
			}
		}
		if left := plan(hosts); len(left) == 0 || restricted {
			return left
		}
	}
	return plan(x.Hosts)
}
