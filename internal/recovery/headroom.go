package recovery

import (
	"cmp"
	"slices"
	"sort"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

const mibPerGiB = 1024

// Headroom is the model that admission checks use, for questions about the memory that is left.
type Headroom struct {
	model       pendingInput
	overheadMiB uint64
}

// PrepareHeadroom copies what a [Headroom] needs, so that its methods can run without the ledger's lock.
// Memory that the hosts' own programs use is no headroom, although a failover would take it as a last resort.
func PrepareHeadroom(s *ledger.State, in Input, cfg Config) Headroom {
	model := inputWithStarts(s, in, cfg)
	for i := range model.Hosts {
		host := &model.Hosts[i]
		host.FreeMiB -= min(host.FreeFor(false), host.HostExcessMiB)
		host.HostExcessMiB = 0
	}
	return Headroom{model, cfg.OverheadMiB}
}

// FreeMiB returns the memory that the planner may give to more VMs, on all hosts that accept them.
func (h Headroom) FreeMiB() (free uint64) {
	for _, host := range h.model.withWaitingPlaced().Hosts {
		if host.Refuses == "" {
			free += host.FreeMiB
		}
	}
	return free
}

// Reserve returns the most memory that VMs would need on other hosts after that many host failures, and the hosts
// on which those VMs run.
func (h Headroom) Reserve(failures int) (mib uint64, of []haven.HostID) {
	displaced := map[haven.HostID]uint64{}
	for host, vms := range indexPlanningInput(h.model.withWaitingPlaced()).on {
		of = append(of, host)
		for _, vm := range vms {
			displaced[host] += vm.MemoryMiB + vm.OverheadMiB
		}
	}
	slices.SortFunc(of, func(a, b haven.HostID) int { return cmp.Or(cmp.Compare(displaced[b], displaced[a]), cmp.Compare(a, b)) })
	of = of[:min(len(of), failures)]
	for _, host := range of {
		mib += displaced[host]
	}
	return mib, of
}

// LargestVMMiB returns the size, in whole GiB, of the largest new VM that finds a host and passes the admission check.
// That VM has one vCPU and the default policy. It is a binary search, so it can miss a larger size that happens to
// pack better.
func (h Headroom) LargestVMMiB(failures int) uint64 {
	var most uint64
	for _, host := range h.model.Hosts {
		most = max(most, host.FreeMiB)
	}
	gib := sort.Search(int(most/mibPerGiB), func(gib int) bool { return !h.admits(uint64(gib+1)*mibPerGiB, failures) })
	return uint64(gib) * mibPerGiB
}

func (h Headroom) admits(mib uint64, failures int) bool {
	vm := vmrestart.PlanVM{ID: "new", Name: "a new VM", MemoryMiB: mib, OverheadMiB: h.overheadMiB, VCPUs: 1, Priority: haven.PriorityMedium}
	with := pendingInput{h.model.PlanningInput, append(slices.Clone(h.model.waiting), vm)}
	if with.withWaitingPlaced().plannedVM(vm.ID).ID == "" {
		return false
	}
	return Admission{vm: vm.ID, before: h.model, after: with}.Shortage(failures) == Shortage{}
}
