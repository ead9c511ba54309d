package recovery

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// placer knows which hosts could take a VM: their spare memory, and the disks that they can read.
type placer struct {
	*stepContext
	// pendingStops returns 1 if a VM is being stopped because its host lost its storage, and otherwise 0. Such a VM
	// will need memory on another host.
	pendingStops func(*ledger.VM) int

	disks diskChecks
}

func newPlacer(sc *stepContext, pendingStops func(*ledger.VM) int) *placer {
	return &placer{
		stepContext:  sc,
		pendingStops: pendingStops,
		disks:        diskChecks{byHost: map[haven.HostID]map[string]diskCheck{}},
	}
}

// freeMemory is the memory left on each host that accepts VMs.
type freeMemory map[haven.HostID]*vmrestart.PlanHost

// take reserves a VM's memory on the host that has the most free for it, and reports whether any host had enough.
func (r freeMemory) take(vm *ledger.VM) bool {
	want := memoryOf(vm, 0)
	var best *vmrestart.PlanHost
	for _, h := range r {
		free := h.FreeFor(want.HugePages)
		if free >= want.MemoryMiB && (best == nil || cmp.Or(cmp.Compare(free, best.FreeFor(want.HugePages)), cmp.Compare(best.ID, h.ID)) > 0) {
			best = h
		}
	}
	if best == nil {
		return false
	}
	best.TakeMemory(want)
	return true
}

// spareMemory returns the memory that is left on each host other than the given one. Callers use it to avoid
// stopping a VM that has nowhere to go. It first subtracts the memory of VMs that already wait for a host, and of
// those that are being stopped for a restart elsewhere.
func (pl *placer) spareMemory(s *ledger.State, of haven.HostID) freeMemory {
	left, hasRoom := freeMemory{}, map[haven.VMID]bool{}
	for _, c := range Candidates(s, pl.in, pl.cfg) {
		if c.ID != of && c.Refuses == "" {
			left[c.ID] = &c
			for _, id := range c.Returning {
				hasRoom[id] = true
			}
		}
	}
	for _, id := range pl.vmIDs {
		vm := s.VMs[id]
		waits := awaitsStart(vm) && !hasRoom[id] && pl.startsElsewhere(s, vm)
		if waits || pl.isBeingStopped(vm, of) {
			left.take(vm)
		}
	}
	return left
}

// isBeingStopped reports whether Haven is stopping a VM in order to restart it. Stops for lost storage on the host
// except do not count.
func (pl *placer) isBeingStopped(vm *ledger.VM, except haven.HostID) bool {
	if vm.Phase != ledger.PhaseOwned {
		return false
	}
	if vm.Owner != except && pl.pendingStops(vm) > 0 {
		return true
	}
	r, remediating := vm.CurrentRemediation()
	return remediating && r.Action == ledger.RemediationStop
}

// startsElsewhere reports whether a waiting VM will take memory on another host as soon as it can.
func (pl *placer) startsElsewhere(s *ledger.State, vm *ledger.VM) bool {
	return vm.GaveUp == nil && !s.HeldForMaintenance(vm) && len(vm.Obstacles()) == 0 && s.PolicyOf(vm).Priority != haven.PriorityOff
}

// others returns the hosts that could take the VMs of a host now.
func (pl *placer) others(s *ledger.State, h *ledger.Host) []vmrestart.PlanHost {
	all := slices.DeleteFunc(Candidates(s, pl.in, pl.cfg), func(c vmrestart.PlanHost) bool { return c.ID == h.ID })
	for i := range all {
		all[i].Starting = 0 // A host that is busy with other starts can still take the VM later.
	}
	return all
}

// othersFor returns the planner's hosts for moving one VM while the other VMs stay on its host. That host is
// included, but refuses the VM. The planner thus sees members of a strict affinity group that stay behind, and
// does not separate the VM from them.
func (pl *placer) othersFor(s *ledger.State, vm *ledger.VM) []vmrestart.PlanHost {
	all := Candidates(s, pl.in, pl.cfg)
	discountLeaving(s, all, vm)
	for i := range all {
		all[i].Starting = 0
		if all[i].ID == vm.Owner {
			all[i].Refuses = "the VM is leaving that host"
		}
	}
	return all
}

// whyNoHost returns why none of the hosts may run a VM, or "" if one may. A lack of capacity does not count here;
// callers check that with spareMemory.
func (pl *placer) whyNoHost(s *ledger.State, vm *ledger.VM, others []vmrestart.PlanHost) string {
	vms := []vmrestart.PlanVM{PlanVMFor(s, vm, pl.cfg)}
	vms[0].Lacks = withStorage(pl.startObstaclesByHost(s, vm), vm, pl.hostsWithFaults, pl.in)
	p := vmrestart.Plan(vms, pl.withDisks(s, vms, others), pl.cfg.Limits)[0]
	if p.Host != "" || p.Hold == haven.HoldCapacity {
		return ""
	}
	return cmp.Or(p.Why, p.Hold)
}
