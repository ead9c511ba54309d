package vmrestart

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// PlanGroup is a rule that several VMs share. VMs are in one group when all
// fields are the same.
type PlanGroup struct {
	Name string
	// Apart keeps the members on different hosts and, if possible, in different zones. Otherwise they are
	// kept together on one host.
	Apart bool
	// Strict rules are never broken, even if a VM then gets no host. Other rules are preferences.
	Strict bool
}

// Offer lists a host's capabilities of one kind, such as machine types. The zero value means that the
// host reported nothing, and rules out no VM.
type Offer struct {
	Known bool
	Names []string
}

// PlanVM is a VM to be placed.
type PlanVM struct {
	ID        haven.VMID
	Name      string
	MemoryMiB uint64
	// OverheadMiB is what the VM takes on its host beyond MemoryMiB.
	OverheadMiB uint64
	// HugePages is set if it may take its memory from a host's huge pages.
	HugePages bool
	VCPUs     int
	// Priority determines the order of placement: a VM never takes room that a VM of higher priority could
	// have used. VMs with priority off are not placed.
	Priority haven.Priority
	// Last is the host that ran it last. Among equals it is preferred, because
	// its disks, networks and caches are known to be there.
	Last haven.HostID
	// RanOn is a host on which it has run. That host's lists of machine types, CPU models and
	// networks do not rule it out, because they may be incomplete.
	RanOn haven.HostID
	// Failed ranks the hosts on which the VM failed to start, from 1 for the oldest failure. They are used
	// only if no other host is left, and then in rotation.
	Failed map[haven.HostID]int
	// Allowed lists the only hosts that may run the VM; empty means all. AllowedWhy is the reason, if the
	// restriction does not come from the VM's policy.
	Allowed    []haven.HostID
	AllowedWhy string
	// Preferred lists the hosts that should run the VM. Their order does not matter.
	Preferred []haven.HostID
	Groups    []PlanGroup
	// MachineType and CPUModel must be offered by the host; empty: any will do.
	MachineType, CPUModel string
	// Networks and Disks must all be offered by the host.
	Networks, Disks []string
	// Lacks maps hosts that cannot start the VM to the reason.
	Lacks map[haven.HostID]string
	// Checked, when it is not nil, lists the only hosts that are known to be able to start it.
	Checked []haven.HostID
	// Explain, when it is not nil, lists the only hosts that Placement.Why names if the VM gets none.
	Explain []haven.HostID
	// Notes are for operators, and do not affect the plan.
	Notes []string
}

// PlanHost is a host that may take VMs.
type PlanHost struct {
	ID haven.HostID
	// Refuses says why the host takes no VMs at all; empty when it does.
	Refuses string
	// LastResort hosts get only the VMs that the other hosts cannot take or failed to start.
	LastResort bool
	// Hardware makes a degraded host a last resort too. A failing host comes after all others.
	Hardware haven.Degree
	// FreeMiB is the memory that is neither used by running VMs, nor promised
	// to VMs under orders, nor reserved for the host itself.
	FreeMiB uint64
	// HugePagesMiB is the part of FreeMiB that only VMs with HugePages can use. A negative value counts as 0.
	HugePagesMiB int64
	// HostExcessMiB is the part of FreeMiB that the host's own programs use, beyond its reserve. It is measured, so
	// it keeps no VM down: a VM that needs this memory goes there only if no other host has room.
	HostExcessMiB uint64
	// Returning lists waiting VMs that ran here and are already counted in FreeMiB and VCPUs. They always
	// fit, count this host as their last, and are not moved to make room for other VMs.
	Returning []haven.VMID
	// CPUs is the number of hardware threads. If it is 0, the vCPU ratio is not checked. VCPUs is the
	// total of the VMs that run here or have an order to start here.
	CPUs, VCPUs int
	// LoadPercent is the CPU load; 0 means idle or unknown. It ranks hosts, but excludes none.
	LoadPercent int
	// Zone is the host's room or site. Hosts without a zone do not count as sharing one.
	Zone string
	// Starting is the number of starts in flight. Slow is set if they take so long that a VM should use
	// another host rather than wait.
	Starting int
	Slow     bool
	// Running is the number of VMs on the host, for spreading.
	Running int
	// Groups is how many members of each group run there or are under orders.
	Groups map[PlanGroup]int
	// The host's capabilities.
	MachineTypes, CPUModels, Networks, Disks Offer
}

// FreeFor returns the memory in MiB that a host has left for a VM with or without huge pages.
func (host *PlanHost) FreeFor(hugePages bool) uint64 {
	if hugePages {
		return host.FreeMiB
	}
	return host.FreeMiB - min(host.FreeMiB, uint64(max(0, host.HugePagesMiB)))
}

// TakeMemory counts a VM's memory and overhead as used.
func (host *PlanHost) TakeMemory(vm *PlanVM) {
	host.FreeMiB -= min(host.FreeMiB, vm.MemoryMiB+vm.OverheadMiB)
	if vm.HugePages {
		host.HugePagesMiB -= int64(vm.MemoryMiB)
	}
}

// PlanLimits bounds a plan.
type PlanLimits struct {
	// StartsPerHost is the most starts in flight on one host. A VM that would
	// be one too many waits for the next plan. Must be at least 1.
	StartsPerHost int
	// VCPURatio is the most vCPUs for each hardware thread; 0: no limit.
	VCPURatio float64
}

// Placement is the result of planning for one VM.
type Placement struct {
	VM   haven.VMID
	Host haven.HostID // empty if the VM was not placed
	// Hold is why the VM was not placed: a haven.Hold… constant, or empty if it only waits for starts in
	// flight to end.
	Hold string
	// Why explains the choice, or why each host was ruled out (P9). It names at most maxReasons hosts and
	// counts the others.
	Why string
}

// Plan places VMs on hosts in the order of their priority, large VMs first. It never breaks a strict
// rule. Among the possible hosts it prefers, in this order: one where the VM has not failed, one whose
// own programs leave it enough memory, one that breaks no preferred rule, a preferred host, and the VM's
// last host. It breaks ties by fewest starts in flight and most free memory, which spreads the VMs.
//
// If a host is better by more than these tie-breakers but is at its limit of starts, the VM waits for
// it. A VM that fits nowhere may push an already placed VM to another host.
//
// Plan is deterministic and does not modify its arguments. It returns one placement for each VM, in
// the order of vms. It omits no VM for which room is left, but because it spreads VMs, it does not
// always place as many as possible. docs/dev/benchmarks.md measures the gap.
func Plan(vms []PlanVM, hosts []PlanHost, limits PlanLimits) []Placement {
	p := newPlanner(vms, hosts, limits)
	p.run()
	return p.placed
}

// run places all VMs.
func (p *planner) run() {
	var left []int
	for _, v := range p.order {
		if p.vms[v].Priority == haven.PriorityOff {
			p.placed[v] = Placement{VM: p.vms[v].ID, Hold: haven.HoldActionNone, Why: "its restart priority is off"}
			continue
		}
		if !p.place(v) && !p.makeRoomFor(v) {
			left = append(left, v)
			p.placed[v] = p.unplaced(v)
		}
	}
	if !p.repaired {
		return
	}
	// A VM that was moved may have left more room behind than was needed.
	for _, v := range left {
		if !p.place(v) {
			p.placed[v] = p.unplaced(v)
		}
	}
}

// place chooses a host for one VM and takes the room for it.
func (p *planner) place(v int) bool {
	h := p.bestHost(v, -1, nil)
	if h < 0 {
		return false
	}
	if b := p.worthWaiting(v, h); b >= 0 {
		p.placed[v] = Placement{VM: p.vms[v].ID, Why: fmt.Sprintf("it waits for its turn to start on %s", p.hosts[b].ID)}
		return true
	}
	p.assign(v, h, "")
	return true
}

// worthWaiting returns a host that is only blocked by its limit of starts, and that suits the VM
// better than other for a reason besides load. It returns -1 if there is none.
func (p *planner) worthWaiting(v, other int) int {
	best, top := -1, p.score(v, other)
	for h := range p.hosts {
		if host := &p.hosts[h]; host.Slow || host.Starting < p.limits.StartsPerHost || p.obstacle(v, h) != startLimitReached {
			continue
		}
		if s := p.score(v, h); s.compareStable(top) < 0 {
			best, top = h, s
		}
	}
	return best
}

// bestHost returns the best host for a VM, or -1. It skips the host other, and those that fits rejects.
func (p *planner) bestHost(v, other int, fits func(h int) bool) int {
	best := -1
	var top score
	for h := range p.hosts {
		if h == other || p.obstacle(v, h) != noObstacle || (fits != nil && !fits(h)) {
			continue
		}
		if s := p.score(v, h); best < 0 || s.better(top) {
			best, top = h, s
		}
	}
	return best
}

// IsLastChoice reports whether a host gets only the VMs that the other hosts cannot take or failed to start.
func (host PlanHost) IsLastChoice() bool { return host.LastResort || host.Hardware > haven.DegreeNone }

// loadBand is the step in which load is compared, in percent, so that noise does
// not outweigh memory.
const loadBand = 25

// score rates a host for a VM. The fields are in order of importance.
type score struct {
	failed          int    // less is better
	lastResort      int    // 1: a last resort; 2: a failing host
	groupDoesNotFit int    // the rest of its group does not fit
	shortMiB        uint64 // the memory that the host's own programs would take from the VM and that group
	ruleViolations  int    // violations of preferred rules
	notPreferred    int    // 1: not one of the VM's preferred hosts
	zone            int    // members of its keep-apart groups in the zone
	notLastHost     int
	starting        int
	load            int
	free            uint64 // more is better
	running         int
}

// compareStable compares two scores without the criteria that vary with load. Less is better.
func (a score) compareStable(b score) int {
	return cmp.Or(
		cmp.Compare(a.failed, b.failed), cmp.Compare(a.lastResort, b.lastResort),
		cmp.Compare(a.groupDoesNotFit, b.groupDoesNotFit), cmp.Compare(a.shortMiB, b.shortMiB),
		cmp.Compare(a.ruleViolations, b.ruleViolations), cmp.Compare(a.notPreferred, b.notPreferred),
		cmp.Compare(a.zone, b.zone), cmp.Compare(a.notLastHost, b.notLastHost),
	)
}

func (a score) better(b score) bool {
	lasting := a.compareStable(b)
	switch {
	case lasting != 0:
		return lasting < 0
	case a.starting != b.starting:
		return a.starting < b.starting
	case a.load != b.load:
		return a.load < b.load
	case a.free != b.free:
		return a.free > b.free
	}
	return a.running < b.running
}

// score rates a host with room for a VM.
func (p *planner) score(v, h int) score {
	vm, host := &p.vms[v], &p.hosts[h]
	s := score{
		failed: vm.Failed[host.ID], ruleViolations: p.preferredRuleViolations(v, h), groupDoesNotFit: p.groupMisfitPenalty(v, h), zone: p.inZone(v, h), notLastHost: 1,
		starting: host.Starting, load: max(0, host.LoadPercent) / loadBand, free: p.freeFor(v, h), running: host.Running,
	}
	s.shortMiB = p.shortage(v, h, p.keepTogetherWith[v])
	if len(vm.Preferred) > 0 && !slices.Contains(vm.Preferred, host.ID) {
		s.notPreferred = 1
	}
	if host.Hardware == haven.DegreeFailing {
		s.lastResort = 2
	} else if host.IsLastChoice() {
		s.lastResort = 1
	}
	if p.returnHost[v] == h || (p.returnHost[v] < 0 && host.ID == vm.Last) {
		s.notLastHost = 0
	}
	return s
}

const (
	// repairSteps limits the work that one plan spends on moving VMs aside, so that planning stays fast in
	// a full cluster. A step examines one host or VM.
	repairSteps = 1_500_000
	// swapSteps is the cost, in steps, of trying one swap.
	swapSteps = 25
)

// makeRoomFor makes room for a VM by moving another VM of this plan to a different host, or by swapping two
// of them. No VM loses its placement, or moves to a host where it has failed more recently.
func (p *planner) makeRoomFor(v int) bool {
	roomiest, open := p.roomiest()
	if !open {
		return false
	}
	p.maxFreeMiB = roomiest
	for _, with := range []func(v, q, h int) bool{p.moveAside, p.swap} {
		for h := range p.hosts {
			if p.hosts[h].Refuses != "" || !p.suited(v, h) {
				continue
			}
			for _, q := range slices.Clone(p.placedOn[h]) {
				if p.returnHost[q] == h || p.hosts[h].FreeMiB+p.memoryMiB[q] < p.memoryMiB[v] {
					continue
				}
				if p.steps > repairSteps {
					return false
				}
				if with(v, q, h) {
					p.repaired = true
					return true
				}
			}
		}
	}
	return false
}

// roomiest returns the most free memory on any host that can begin a start now, and whether there is
// such a host.
func (p *planner) roomiest() (mib uint64, open bool) {
	for h := range p.hosts {
		if host := &p.hosts[h]; host.Refuses == "" && host.Starting < p.limits.StartsPerHost {
			mib, open = max(mib, host.FreeMiB), true
		}
	}
	return mib, open
}

// moveAside puts v in the place of q on host h, and q elsewhere, or changes nothing.
func (p *planner) moveAside(v, q, h int) bool {
	if p.memoryMiB[q] > p.maxFreeMiB {
		return false
	}
	p.steps += len(p.hosts)
	p.unreserve(q, h)
	if p.obstacle(v, h) != noObstacle {
		p.reserve(q, h)
		return false
	}
	p.reserve(v, h)
	to := p.bestHost(q, h, func(g int) bool { return !p.failedMoreRecently(q, h, g) })
	p.unreserve(v, h)
	if to < 0 {
		p.reserve(q, h)
		return false
	}
	p.assign(v, h, "in place of "+p.name(q))
	p.assign(q, to, "makes room for "+p.name(v))
	return true
}

// swap has q on host h change places with a VM of another host, so that v fits
// on h, or changes nothing.
func (p *planner) swap(v, q, h int) bool {
	for g := range p.hosts {
		p.steps += 1 + len(p.placedOn[g])
		if g == h || p.failedMoreRecently(q, h, g) || !p.suited(q, g) {
			continue
		}
		for _, r := range slices.Clone(p.placedOn[g]) {
			if p.hosts[h].FreeMiB+p.memoryMiB[q] < p.memoryMiB[v]+p.memoryMiB[r] || p.hosts[g].FreeMiB+p.memoryMiB[r] < p.memoryMiB[q] || p.failedMoreRecently(r, g, h) || p.returnHost[r] == g {
				continue
			}
			if p.steps += swapSteps; p.steps > repairSteps {
				return false
			}
			p.unreserve(q, h)
			p.unreserve(r, g)
			if p.reserveAll([3]int{q, r, v}, [3]int{g, h, h}) {
				p.unreserve(v, h)
				p.unreserve(r, h)
				p.unreserve(q, g)
				p.assign(q, g, "makes room for "+p.name(v))
				p.assign(r, h, "makes room for "+p.name(v))
				p.assign(v, h, "in place of "+p.name(q))
				return true
			}
			p.reserve(r, g)
			p.reserve(q, h)
		}
	}
	return false
}

// failedMoreRecently reports whether a VM has failed on host g, and either not at all or earlier on host h.
func (p *planner) failedMoreRecently(v, h, g int) bool {
	return p.vms[v].Failed[p.hosts[g].ID] > p.vms[v].Failed[p.hosts[h].ID]
}

// reserveAll puts each VM on its host, in order. If one does not fit, it undoes the others.
func (p *planner) reserveAll(vms, hosts [3]int) bool {
	for i, v := range vms {
		if p.obstacle(v, hosts[i]) == noObstacle {
			p.reserve(v, hosts[i])
			continue
		}
		for k := range i {
			p.unreserve(vms[k], hosts[k])
		}
		return false
	}
	return true
}

func (p *planner) name(v int) string { return cmp.Or(p.vms[v].Name, string(p.vms[v].ID)) }
