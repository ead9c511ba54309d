package vmrestart

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// planner is the working state of one plan. It refers to VMs, hosts, groups and zones by index,
// because names are slow to compare.
type planner struct {
	vms    []PlanVM
	hosts  []PlanHost // by id; what they have left changes as VMs are placed
	limits PlanLimits

	order             []int    // the VMs in the order of placing
	memoryMiB         []uint64 // memory for each VM with its overhead
	returnHost        []int    // for each VM the host that has it in Returning and takes VMs; -1: none
	meetsRequirements []bool   // VM × host: the host meets the VM's requirements; nil if no VM has any
	placed            []Placement
	placedOn          [][]int // for each host the VMs that this plan placed there

	groups           []PlanGroup
	groupsOf         [][]int // for each VM its groups
	membersOnHost    [][]int // host × group: members
	membersInZone    [][]int // zone × group: members
	membersTotal     []int   // for each group: members
	zone             []int   // for each host; -1: none
	keepTogetherWith [][]int // for each VM, the VMs that are to share its host; nil if none

	steps       int    // spent on repairs
	maxFreeMiB  uint64 // the most memory free on one host, at the last repair
	repaired    bool
	omitReasons bool // placements have no Hold and no Why
}

func newPlanner(vms []PlanVM, hosts []PlanHost, limits PlanLimits) *planner {
	p := &planner{
		vms: vms, hosts: slices.Clone(hosts), limits: limits, order: make([]int, len(vms)), memoryMiB: make([]uint64, len(vms)),
		placed: make([]Placement, len(vms)), placedOn: make([][]int, len(hosts)),
	}
	p.limits.StartsPerHost = max(1, limits.StartsPerHost)
	slices.SortFunc(p.hosts, func(a, b PlanHost) int { return cmp.Compare(a.ID, b.ID) })
	for v := range vms {
		p.order[v] = v
		p.memoryMiB[v] = vms[v].MemoryMiB + min(vms[v].OverheadMiB, math.MaxUint64-vms[v].MemoryMiB)
	}
	p.findReturnHosts()
	p.findSuitableHosts()
	p.findGroups()
	p.sort()
	return p
}

// findReturnHosts finds the host to which each VM returns.
func (p *planner) findReturnHosts() {
	homes := map[haven.VMID]int{}
	for h := range p.hosts {
		for _, id := range p.hosts[h].Returning {
			homes[id] = h
		}
	}
	p.returnHost = slices.Repeat([]int{-1}, len(p.vms))
	for v := range p.vms {
		if h, ok := homes[p.vms[v].ID]; ok && p.hosts[h].Refuses == "" {
			p.returnHost[v] = h
		}
	}
}

// demand returns the memory and vCPUs that a VM takes from what a host has left.
func (p *planner) demand(v, h int) (mib uint64, vcpus int) {
	if p.returnHost[v] == h {
		return 0, 0
	}
	return p.memoryMiB[v], max(0, p.vms[v].VCPUs)
}

// freeFor returns the memory that a host has left for a VM.
func (p *planner) freeFor(v, h int) uint64 { return p.hosts[h].FreeFor(p.vms[v].HugePages) }

// hasRoom reports whether a host has enough memory and vCPUs left for a VM.
func (p *planner) hasRoom(v, h int) bool {
	mib, vcpus := p.demand(v, h)
	return p.freeFor(v, h) >= mib && p.withinVCPURatio(h, vcpus)
}

// shortage returns how much memory a VM, and those of its companions that have no host yet, would lack on a host
// because of the host's own programs.
func (p *planner) shortage(v, h int, companions []int) uint64 {
	host := &p.hosts[h]
	if host.HostExcessMiB == 0 || p.returnHost[v] == h {
		return 0
	}
	if p.vms[v].HugePages && host.HugePagesMiB >= int64(p.vms[v].MemoryMiB) { // Those programs use no huge pages.
		return 0
	}
	needed := p.memoryMiB[v] + host.HostExcessMiB
	for _, m := range companions {
		if p.placed[m].Host == "" {
			mib, _ := p.demand(m, h)
			needed += mib
		}
	}
	return needed - min(needed, host.FreeFor(false))
}

// sort finds the order of placing: by priority, then returning VMs, then large ones first, where VMs
// of one priority that are to be together count as one.
func (p *planner) sort() {
	size, first, rank := slices.Clone(p.memoryMiB), make([]haven.VMID, len(p.vms)), make([]int, len(p.vms))
	for v := range p.vms {
		rank[v] = p.vms[v].Priority.Rank()
	}
	for v := range p.vms {
		first[v] = p.vms[v].ID
		for _, m := range p.keepTogetherWith[v] {
			if rank[m] == rank[v] {
				size[v] += min(p.memoryMiB[m], math.MaxUint64-size[v])
				first[v] = min(first[v], p.vms[m].ID)
			}
		}
	}
	slices.SortStableFunc(p.order, func(a, b int) int {
		if rank[a] != rank[b] {
			return cmp.Compare(rank[a], rank[b])
		}
		if (p.returnHost[a] < 0) != (p.returnHost[b] < 0) {
			return cmp.Compare(p.returnHost[b], p.returnHost[a])
		}
		return cmp.Or(cmp.Compare(size[b], size[a]), cmp.Compare(first[a], first[b]), cmp.Compare(p.memoryMiB[b], p.memoryMiB[a]), cmp.Compare(p.vms[a].ID, p.vms[b].ID))
	})
}

// unmetRequirement returns the requirement of a VM that a host does not meet regardless of its load, or "".
func unmetRequirement(vm *PlanVM, host *PlanHost) string {
	missing := func(kind, name string, offer Offer) string {
		switch {
		case name == "", slices.Contains(offer.Names, name):
			return ""
		case !offer.Known: // What a host has not reported does not rule it out.
			return ""
		case kind != "disk" && host.ID == vm.RanOn: // The VM has run there, so the list may be incomplete.
			return ""
		}
		return kind + " " + name + " is missing"
	}
	if len(vm.Allowed) > 0 && !slices.Contains(vm.Allowed, host.ID) {
		return cmp.Or(vm.AllowedWhy, "it is not one of the VM's allowed hosts")
	}
	if why := cmp.Or(missing("machine type", vm.MachineType, host.MachineTypes), missing("CPU model", vm.CPUModel, host.CPUModels)); why != "" {
		return why
	}
	for _, n := range vm.Networks {
		if why := missing("network", n, host.Networks); why != "" {
			return why
		}
	}
	for _, d := range vm.Disks {
		if why := missing("disk", d, host.Disks); why != "" {
			return why
		}
	}
	if why, lacking := vm.Lacks[host.ID]; lacking {
		return why
	}
	if vm.Checked != nil && !slices.Contains(vm.Checked, host.ID) {
		return "not checked for this VM yet"
	}
	return ""
}

// Suits reports whether a host meets a VM's requirements, regardless of its load.
func (host *PlanHost) Suits(vm *PlanVM) bool { return unmetRequirement(vm, host) == "" }

// findSuitableHosts computes which hosts meet each VM's requirements.
func (p *planner) findSuitableHosts() {
	asks := func(vm PlanVM) bool {
		return len(vm.Allowed)+len(vm.MachineType)+len(vm.CPUModel)+len(vm.Networks)+len(vm.Disks)+len(vm.Lacks) > 0 || vm.Checked != nil
	}
	if !slices.ContainsFunc(p.vms, asks) {
		return
	}
	type offered struct {
		kind byte
		name string
	}
	n := len(p.hosts)
	has := map[offered][]bool{} // for each capability, the hosts that have it or reported nothing
	index := make(map[haven.HostID]int, n)
	for h := range p.hosts {
		index[p.hosts[h].ID] = h
	}
	for _, kind := range []byte("mcnd") {
		for h := range p.hosts {
			for _, name := range p.offer(kind, h).Names {
				if has[offered{kind, name}] == nil {
					has[offered{kind, name}] = make([]bool, n)
				}
				has[offered{kind, name}][h] = true
			}
		}
	}
	p.meetsRequirements = make([]bool, len(p.vms)*n)
	for v := range p.vms {
		vm, row := &p.vms[v], p.meetsRequirements[v*n:(v+1)*n]
		markEligible(row, vm, index)
		needs := func(kind byte, name string) {
			if name == "" {
				return
			}
			there := has[offered{kind, name}]
			for h := range row {
				switch {
				case !row[h]: // It is ruled out already.
				case there != nil && there[h]: // It lists the capability.
				case !p.offer(kind, h).Known: // It has reported no list.
				case kind != 'd' && p.hosts[h].ID == vm.RanOn: // Its list may be incomplete.
				default:
					row[h] = false
				}
			}
		}
		needs('m', vm.MachineType)
		needs('c', vm.CPUModel)
		for _, name := range vm.Networks {
			needs('n', name)
		}
		for _, name := range vm.Disks {
			needs('d', name)
		}
	}
}

// markEligible sets the entries of the hosts that the VM's own lists do not rule out.
func markEligible(row []bool, vm *PlanVM, index map[haven.HostID]int) {
	only := vm.Allowed
	if vm.Checked != nil {
		only = vm.Checked
	}
	for h := range row {
		row[h] = len(vm.Allowed) == 0 && vm.Checked == nil
	}
	for _, id := range only {
		if h, ok := index[id]; ok {
			row[h] = vm.Checked == nil || len(vm.Allowed) == 0 || slices.Contains(vm.Allowed, id)
		}
	}
	for id := range vm.Lacks {
		if h, ok := index[id]; ok {
			row[h] = false
		}
	}
}

func (p *planner) offer(kind byte, h int) *Offer {
	switch host := &p.hosts[h]; kind {
	case 'm':
		return &host.MachineTypes
	case 'c':
		return &host.CPUModels
	case 'n':
		return &host.Networks
	default:
		return &host.Disks
	}
}

func (p *planner) suited(v, h int) bool {
	return p.meetsRequirements == nil || p.meetsRequirements[v*len(p.hosts)+h]
}

// findGroups indexes the VMs' groups, and counts the members that already run.
func (p *planner) findGroups() {
	number := map[PlanGroup]int{}
	p.groupsOf = make([][]int, len(p.vms))
	var members [][]int
	for v := range p.vms {
		for _, group := range p.vms[v].Groups {
			g, ok := number[group]
			if !ok {
				g = len(p.groups)
				number[group] = g
				p.groups, members = append(p.groups, group), append(members, nil)
			}
			if !slices.Contains(p.groupsOf[v], g) {
				p.groupsOf[v], members[g] = append(p.groupsOf[v], g), append(members[g], v)
			}
		}
	}
	zones := map[string]int{}
	p.membersTotal = make([]int, len(p.groups))
	p.membersOnHost, p.zone = make([][]int, len(p.hosts)), make([]int, len(p.hosts))
	for h := range p.hosts {
		host := &p.hosts[h]
		p.zone[h], p.membersOnHost[h] = -1, make([]int, len(p.groups))
		if host.Zone != "" {
			z, ok := zones[host.Zone]
			if !ok {
				z = len(zones)
				zones[host.Zone] = z
				p.membersInZone = append(p.membersInZone, make([]int, len(p.groups)))
			}
			p.zone[h] = z
		}
		for group, n := range host.Groups {
			if g, ok := number[group]; ok {
				p.addGroupMembers(h, g, n)
			}
		}
	}
	p.findKeepTogetherVMs(members)
}

// findKeepTogetherVMs finds, for each VM, those of its keep-together groups that are planned too.
func (p *planner) findKeepTogetherVMs(members [][]int) {
	p.keepTogetherWith = make([][]int, len(p.vms))
	for v := range p.vms {
		for _, g := range p.groupsOf[v] {
			if p.groups[g].Apart {
				continue
			}
			for _, m := range members[g] {
				if m != v && p.vms[m].Priority != haven.PriorityOff && !slices.Contains(p.keepTogetherWith[v], m) {
					p.keepTogetherWith[v] = append(p.keepTogetherWith[v], m)
				}
			}
		}
	}
}

// addGroupMembers adds n members of a group to a host.
func (p *planner) addGroupMembers(h, g, n int) {
	p.membersOnHost[h][g] += n
	p.membersTotal[g] += n
	if z := p.zone[h]; z >= 0 {
		p.membersInZone[z][g] += n
	}
}

// The obstacles that keep a VM off a host. The highest among all hosts determines why the VM waits.
const (
	noObstacle = iota
	hostRefusesVMs
	requirementUnmet
	strictRuleForbids
	notEnoughRoom
	startLimitReached
)

func (p *planner) obstacle(v, h int) int {
	host := &p.hosts[h]
	switch {
	case host.Refuses != "":
		return hostRefusesVMs
	case !p.suited(v, h):
		return requirementUnmet
	case len(p.groupsOf[v]) > 0 && p.violatedStrictGroup(v, h) >= 0:
		return strictRuleForbids
	case !p.hasRoom(v, h):
		return notEnoughRoom
	case host.Starting >= p.limits.StartsPerHost:
		return startLimitReached
	}
	return noObstacle
}

// withinVCPURatio reports whether a host stays within the vCPU ratio with that many more vCPUs.
func (p *planner) withinVCPURatio(h, vcpus int) bool {
	host := &p.hosts[h]
	return p.limits.VCPURatio <= 0 || host.CPUs <= 0 || vcpus <= 0 || float64(host.VCPUs+vcpus) <= p.limits.VCPURatio*float64(host.CPUs)
}

// violatedStrictGroup returns the first strict group whose rule forbids the host, or -1.
func (p *planner) violatedStrictGroup(v, h int) int {
	for _, g := range p.groupsOf[v] {
		if p.groups[g].Strict && p.addedViolations(g, h) > 0 {
			return g
		}
	}
	return -1
}

// addedViolations returns how many violations of a group's rule one more member on a host would cause.
func (p *planner) addedViolations(g, h int) int {
	switch n := p.membersOnHost[h][g]; {
	case p.groups[g].Apart:
		return n
	case n == 0 && p.membersTotal[g] > 0:
		return 1
	}
	return 0
}

// preferredRuleViolations returns how many violations of preferred rules a VM would cause on a host.
func (p *planner) preferredRuleViolations(v, h int) int {
	n := 0
	for _, g := range p.groupsOf[v] {
		if !p.groups[g].Strict {
			n += p.addedViolations(g, h)
		}
	}
	return n
}

// inZone counts the VMs in the host's zone from which the VM is to be kept apart.
func (p *planner) inZone(v, h int) int {
	n := 0
	if z := p.zone[h]; z >= 0 {
		for _, g := range p.groupsOf[v] {
			if p.groups[g].Apart {
				n += p.membersInZone[z][g]
			}
		}
	}
	return n
}

// groupMisfitPenalty returns 1 if a VM and the rest of its keep-together groups do not all fit on a host, and otherwise 0.
func (p *planner) groupMisfitPenalty(v, h int) int {
	if len(p.keepTogetherWith[v]) == 0 {
		return 0
	}
	mib, vcpus := p.demand(v, h)
	left := p.freeFor(v, h) - min(p.freeFor(v, h), mib)
	for _, m := range p.keepTogetherWith[v] {
		if p.placed[m].Host != "" {
			continue
		}
		mateMiB, mateVCPUs := p.demand(m, h)
		vcpus += mateVCPUs
		if left < mateMiB || !p.suited(m, h) || !p.withinVCPURatio(h, vcpus) {
			return 1
		}
		left -= mateMiB
	}
	return 0
}

// reserve reserves room for a VM on a host. unreserve undoes it.
func (p *planner) reserve(v, h int) {
	p.adjustCounts(v, h, 1)
	mib, _ := p.demand(v, h)
	p.hosts[h].FreeMiB -= mib
	p.placedOn[h] = append(p.placedOn[h], v)
}

func (p *planner) unreserve(v, h int) {
	p.adjustCounts(v, h, -1)
	mib, _ := p.demand(v, h)
	p.hosts[h].FreeMiB += mib
	i := slices.Index(p.placedOn[h], v)
	p.placedOn[h] = slices.Delete(p.placedOn[h], i, i+1)
}

func (p *planner) adjustCounts(v, h, by int) {
	host := &p.hosts[h]
	mib, vcpus := p.demand(v, h)
	if p.vms[v].HugePages && mib > 0 {
		host.HugePagesMiB -= int64(by) * int64(p.vms[v].MemoryMiB)
	}
	host.VCPUs += by * vcpus
	host.Starting += by
	host.Running += by
	for _, g := range p.groupsOf[v] {
		p.addGroupMembers(h, g, by)
	}
}

// assign puts a VM on a host, and records the placement with its explanation.
func (p *planner) assign(v, h int, note string) {
	host := &p.hosts[h]
	if p.omitReasons {
		p.reserve(v, h)
		p.placed[v].Host = host.ID
		return
	}
	why := fmt.Sprintf("%d MiB free, %s running, %d starting", p.freeFor(v, h), plain.Count(host.Running, "VM"), host.Starting)
	if p.returnHost[v] == h {
		why = "it ran there last"
	}
	if i := slices.IndexFunc(p.groupsOf[v], func(g int) bool { return !p.groups[g].Strict && p.addedViolations(g, h) > 0 }); i >= 0 {
		why += "; against the preferred rule of group " + clip(p.groups[p.groupsOf[v][i]].Name)
	}
	if short := p.shortage(v, h, nil); short > 0 {
		why += fmt.Sprintf("; %d MiB too few, because the host's own programs use more than its reserve", short)
	}
	if host.LastResort {
		why += "; the host is unstable, but no other can take the VM"
	} else if host.Hardware > haven.DegreeNone {
		why += fmt.Sprintf("; the host's hardware is %s, but no better host can take the VM", host.Hardware)
	}
	if note != "" {
		why += "; " + clip(note)
	}
	p.reserve(v, h)
	p.placed[v] = Placement{VM: p.vms[v].ID, Host: host.ID, Why: why}
}
