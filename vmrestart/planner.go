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

	order  []int    // the VMs in the order of placing
	need   []uint64 // memory for each VM with its overhead
	home   []int    // for each VM the host that has it in Returning and takes VMs; -1: none
	suits  []bool   // VM × host: the host meets the VM's requirements; nil if no VM has any
	placed []Placement
	on     [][]int // for each host the VMs that this plan placed there

	groups  []PlanGroup
	member  [][]int // for each VM its groups
	here    [][]int // host × group: members
	inZones [][]int // zone × group: members
	total   []int   // for each group: members
	zone    []int   // for each host; -1: none
	mates   [][]int // for each VM, the VMs that are to share its host; nil if none

	steps    int    // spent on repairs
	roomy    uint64 // the most memory free on one host, at the last repair
	repaired bool
	silent   bool // placements have no Hold and no Why
}

func newPlanner(vms []PlanVM, hosts []PlanHost, limits PlanLimits) *planner {
	p := &planner{
		vms: vms, hosts: slices.Clone(hosts), limits: limits, order: make([]int, len(vms)), need: make([]uint64, len(vms)),
		placed: make([]Placement, len(vms)), on: make([][]int, len(hosts)),
	}
	p.limits.StartsPerHost = max(1, limits.StartsPerHost)
	slices.SortFunc(p.hosts, func(a, b PlanHost) int { return cmp.Compare(a.ID, b.ID) })
	for v := range vms {
		p.order[v] = v
		p.need[v] = vms[v].MemoryMiB + min(vms[v].OverheadMiB, math.MaxUint64-vms[v].MemoryMiB)
	}
	p.findHomes()
	p.findSuits()
	p.findGroups()
	p.sort()
	return p
}

// findHomes finds the host to which each VM returns.
func (p *planner) findHomes() {
	homes := map[haven.VMID]int{}
	for h := range p.hosts {
		for _, id := range p.hosts[h].Returning {
			homes[id] = h
		}
	}
	p.home = slices.Repeat([]int{-1}, len(p.vms))
	for v := range p.vms {
		if h, ok := homes[p.vms[v].ID]; ok && p.hosts[h].Refuses == "" {
			p.home[v] = h
		}
	}
}

// demand returns the memory and vCPUs that a VM takes from what a host has left.
func (p *planner) demand(v, h int) (mib uint64, vcpus int) {
	if p.home[v] == h {
		return 0, 0
	}
	return p.need[v], max(0, p.vms[v].VCPUs)
}

// hasRoom reports whether a host has enough memory and vCPUs left for a VM.
func (p *planner) hasRoom(v, h int) bool {
	mib, vcpus := p.demand(v, h)
	return p.hosts[h].FreeMiB >= mib && p.cpusFor(h, vcpus)
}

// sort finds the order of placing: by priority, then returning VMs, then large ones first, where VMs
// of one priority that are to be together count as one.
func (p *planner) sort() {
	size, first, rank := slices.Clone(p.need), make([]haven.VMID, len(p.vms)), make([]int, len(p.vms))
	for v := range p.vms {
		rank[v] = p.vms[v].Priority.Rank()
	}
	for v := range p.vms {
		first[v] = p.vms[v].ID
		for _, m := range p.mates[v] {
			if rank[m] == rank[v] {
				size[v] += min(p.need[m], math.MaxUint64-size[v])
				first[v] = min(first[v], p.vms[m].ID)
			}
		}
	}
	slices.SortStableFunc(p.order, func(a, b int) int {
		if rank[a] != rank[b] {
			return cmp.Compare(rank[a], rank[b])
		}
		if (p.home[a] < 0) != (p.home[b] < 0) {
			return cmp.Compare(p.home[b], p.home[a])
		}
		return cmp.Or(cmp.Compare(size[b], size[a]), cmp.Compare(first[a], first[b]), cmp.Compare(p.need[b], p.need[a]), cmp.Compare(p.vms[a].ID, p.vms[b].ID))
	})
}

// lacks returns the requirement of a VM that a host does not meet regardless of its load, or "".
func lacks(vm *PlanVM, host *PlanHost) string {
	missing := func(kind, name string, offer Offer) string {
		if name == "" || !offer.Known || slices.Contains(offer.Names, name) || kind != "disk" && host.ID == vm.RanOn {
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

// findSuits computes which hosts meet each VM's requirements.
func (p *planner) findSuits() {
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
	p.suits = make([]bool, len(p.vms)*n)
	for v := range p.vms {
		vm, row := &p.vms[v], p.suits[v*n:(v+1)*n]
		markEligible(row, vm, index)
		needs := func(kind byte, name string) {
			if name == "" {
				return
			}
			there := has[offered{kind, name}]
			for h := range row {
				row[h] = row[h] && ((there != nil && there[h]) || !p.offer(kind, h).Known || kind != 'd' && p.hosts[h].ID == vm.RanOn)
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

func (p *planner) suited(v, h int) bool { return p.suits == nil || p.suits[v*len(p.hosts)+h] }

// findGroups indexes the VMs' groups, and counts the members that already run.
func (p *planner) findGroups() {
	number := map[PlanGroup]int{}
	p.member = make([][]int, len(p.vms))
	var members [][]int
	for v := range p.vms {
		for _, group := range p.vms[v].Groups {
			g, ok := number[group]
			if !ok {
				g = len(p.groups)
				number[group] = g
				p.groups, members = append(p.groups, group), append(members, nil)
			}
			if !slices.Contains(p.member[v], g) {
				p.member[v], members[g] = append(p.member[v], g), append(members[g], v)
			}
		}
	}
	zones := map[string]int{}
	p.total = make([]int, len(p.groups))
	p.here, p.zone = make([][]int, len(p.hosts)), make([]int, len(p.hosts))
	for h := range p.hosts {
		host := &p.hosts[h]
		p.zone[h], p.here[h] = -1, make([]int, len(p.groups))
		if host.Zone != "" {
			z, ok := zones[host.Zone]
			if !ok {
				z = len(zones)
				zones[host.Zone] = z
				p.inZones = append(p.inZones, make([]int, len(p.groups)))
			}
			p.zone[h] = z
		}
		for group, n := range host.Groups {
			if g, ok := number[group]; ok {
				p.count(h, g, n)
			}
		}
	}
	p.findMates(members)
}

// findMates finds, for each VM, those of its keep-together groups that are planned too.
func (p *planner) findMates(members [][]int) {
	p.mates = make([][]int, len(p.vms))
	for v := range p.vms {
		for _, g := range p.member[v] {
			if p.groups[g].Apart {
				continue
			}
			for _, m := range members[g] {
				if m != v && p.vms[m].Priority != haven.PriorityOff && !slices.Contains(p.mates[v], m) {
					p.mates[v] = append(p.mates[v], m)
				}
			}
		}
	}
}

// count adds n members of a group to a host.
func (p *planner) count(h, g, n int) {
	p.here[h][g] += n
	p.total[g] += n
	if z := p.zone[h]; z >= 0 {
		p.inZones[z][g] += n
	}
}

// The obstacles that keep a VM off a host. The highest among all hosts determines why the VM waits.
const (
	free = iota
	refuses
	unsuited
	ruled
	short
	busy
)

func (p *planner) obstacle(v, h int) int {
	host := &p.hosts[h]
	switch {
	case host.Refuses != "":
		return refuses
	case !p.suited(v, h):
		return unsuited
	case len(p.member[v]) > 0 && p.rule(v, h) >= 0:
		return ruled
	case !p.hasRoom(v, h):
		return short
	case host.Starting >= p.limits.StartsPerHost:
		return busy
	}
	return free
}

// cpusFor reports whether a host stays within the vCPU ratio with that many more vCPUs.
func (p *planner) cpusFor(h, vcpus int) bool {
	host := &p.hosts[h]
	return p.limits.VCPURatio <= 0 || host.CPUs <= 0 || vcpus <= 0 || float64(host.VCPUs+vcpus) <= p.limits.VCPURatio*float64(host.CPUs)
}

// rule returns the first strict group whose rule forbids the host, or -1.
func (p *planner) rule(v, h int) int {
	for _, g := range p.member[v] {
		if p.groups[g].Strict && p.against(g, h) > 0 {
			return g
		}
	}
	return -1
}

// against returns how many violations of a group's rule one more member on a host would cause.
func (p *planner) against(g, h int) int {
	switch n := p.here[h][g]; {
	case p.groups[g].Apart:
		return n
	case n == 0 && p.total[g] > 0:
		return 1
	}
	return 0
}

// broken returns how many violations of preferred rules a VM would cause on a host.
func (p *planner) broken(v, h int) int {
	n := 0
	for _, g := range p.member[v] {
		if !p.groups[g].Strict {
			n += p.against(g, h)
		}
	}
	return n
}

// inZone counts the VMs in the host's zone from which the VM is to be kept apart.
func (p *planner) inZone(v, h int) int {
	n := 0
	if z := p.zone[h]; z >= 0 {
		for _, g := range p.member[v] {
			if p.groups[g].Apart {
				n += p.inZones[z][g]
			}
		}
	}
	return n
}

// cramped returns 1 if a VM and the rest of its keep-together groups do not all fit on a host, and otherwise 0.
func (p *planner) cramped(v, h int) int {
	if len(p.mates[v]) == 0 {
		return 0
	}
	host := &p.hosts[h]
	mib, vcpus := p.demand(v, h)
	left := host.FreeMiB - min(host.FreeMiB, mib)
	for _, m := range p.mates[v] {
		if p.placed[m].Host != "" {
			continue
		}
		mateMiB, mateVCPUs := p.demand(m, h)
		vcpus += mateVCPUs
		if left < mateMiB || !p.suited(m, h) || !p.cpusFor(h, vcpus) {
			return 1
		}
		left -= mateMiB
	}
	return 0
}

// put reserves room for a VM on a host. take undoes it.
func (p *planner) put(v, h int) {
	p.change(v, h, 1)
	mib, _ := p.demand(v, h)
	p.hosts[h].FreeMiB -= mib
	p.on[h] = append(p.on[h], v)
}

func (p *planner) take(v, h int) {
	p.change(v, h, -1)
	mib, _ := p.demand(v, h)
	p.hosts[h].FreeMiB += mib
	i := slices.Index(p.on[h], v)
	p.on[h] = slices.Delete(p.on[h], i, i+1)
}

func (p *planner) change(v, h, by int) {
	host := &p.hosts[h]
	_, vcpus := p.demand(v, h)
	host.VCPUs += by * vcpus
	host.Starting += by
	host.Running += by
	for _, g := range p.member[v] {
		p.count(h, g, by)
	}
}

// assign puts a VM on a host, and records the placement with its explanation.
func (p *planner) assign(v, h int, note string) {
	host := &p.hosts[h]
	if p.silent {
		p.put(v, h)
		p.placed[v].Host = host.ID
		return
	}
	why := fmt.Sprintf("%d MiB free, %s running, %d starting", host.FreeMiB, plain.Count(host.Running, "VM"), host.Starting)
	if p.home[v] == h {
		why = "it ran there last"
	}
	if i := slices.IndexFunc(p.member[v], func(g int) bool { return !p.groups[g].Strict && p.against(g, h) > 0 }); i >= 0 {
		why += "; against the preferred rule of group " + clip(p.groups[p.member[v][i]].Name)
	}
	if host.LastResort {
		why += "; the host is unstable, but no other can take the VM"
	}
	if note != "" {
		why += "; " + clip(note)
	}
	p.put(v, h)
	p.placed[v] = Placement{VM: p.vms[v].ID, Host: host.ID, Why: why}
}
