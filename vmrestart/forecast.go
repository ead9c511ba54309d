package vmrestart

import (
	"math"
	"slices"

	"github.com/haven-ha/haven"
)

// PlanFailure plans for the simultaneous failure of the given hosts. As in [Survives], PlanVM.Last is
// the host that a VM runs on, and the limit on concurrent starts is ignored. It returns placements for
// the VMs of the failed hosts, in the order of vms.
func PlanFailure(hosts []PlanHost, vms []PlanVM, limits PlanLimits, failed []haven.HostID) []Placement {
	hosts = withGroups(hosts, vms)
	limits.StartsPerHost = math.MaxInt
	down := make([]PlanVM, 0, len(vms))
	for _, vm := range vms {
		if slices.Contains(failed, vm.Last) {
			down = append(down, vm)
		}
	}
	left := slices.DeleteFunc(hosts, func(h PlanHost) bool { return slices.Contains(failed, h.ID) })
	return Plan(down, left, limits)
}

// OrderMatters reports whether it may depend on the order of the starts which of the VMs get a host. If not, one
// [Plan] for all of them leaves out the same VMs as a restart that places a few at a time.
//
// A VM is sure of a host if the other VMs together are too small to fill all the hosts that could take it.
func OrderMatters(vms []PlanVM, hosts []PlanHost, limits PlanLimits) bool {
	limits.StartsPerHost = math.MaxInt
	p := newPlanner(vms, hosts, limits)
	var allMiB, allVCPUs float64
	members := make([]int, len(p.groups))
	for v := range vms {
		allMiB += float64(p.memoryMiB[v])
		allVCPUs += float64(max(0, vms[v].VCPUs))
		for _, g := range p.groupsOf[v] {
			members[g]++
			if p.groups[g].Strict && members[g] > 1 { // The first to start restricts the others.
				return true
			}
		}
	}
	resources := 1.0
	if limits.VCPURatio > 0 { // The other VMs could use up the memory of some hosts, and the vCPUs of the rest.
		resources = 2
	}
	for v := range vms {
		targets := 0
		spare := 0.0 // how many times the other VMs fit beside this one
		for h := range p.hosts {
			if p.obstacle(v, h) == noObstacle {
				targets++
				spare += p.timesThatFit(v, h, allMiB-float64(p.memoryMiB[v]), allVCPUs-float64(max(0, vms[v].VCPUs)))
			}
		}
		if targets > 0 && spare < resources {
			return true
		}
	}
	return false
}

// timesThatFit returns how many times this much memory and these vCPUs fit on a host beside a VM.
func (p *planner) timesThatFit(v, h int, mib, vcpus float64) float64 {
	host, times := &p.hosts[h], math.Inf(1)
	ownMiB, ownVCPUs := p.demand(v, h)
	if mib > 0 {
		times = float64(p.freeFor(v, h)-ownMiB) / mib
	}
	if p.limits.VCPURatio > 0 && host.CPUs > 0 && vcpus > 0 {
		left := p.limits.VCPURatio*float64(host.CPUs) - float64(host.VCPUs+ownVCPUs)
		times = min(times, max(0, left)/vcpus)
	}
	return times
}
