package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// This file builds the planner's input. It is independent of the Machine, so that restarts, capacity checks and
// what-if plans all use the same input.

// PlanVMFor returns the planner's description of a VM: its size, its policy, and what it requires of a host. It does
// not fill in the hosts on which the VM has recently failed to start.
func PlanVMFor(s *ledger.State, vm *ledger.VM, cfg Config) vmrestart.PlanVM {
	obstacles := vm.Obstacles()
	if len(obstacles) > 0 && s.Pinned(vm) {
		obstacles = nil // Its user has accepted that it does not fail over.
	}
	return newPlanVM(vm, s.PolicyOf(vm), cfg, obstacles)
}

// planVMForMigration describes a VM for the planning of a live migration.
func planVMForMigration(s *ledger.State, vm *ledger.VM, cfg Config) vmrestart.PlanVM {
	left := slices.DeleteFunc(slices.Clone(vm.Facts.Obstacles), haven.Obstacle.Travels)
	return newPlanVM(vm, s.PolicyOfMove(vm), cfg, left)
}

func newPlanVM(vm *ledger.VM, policy haven.Policy, cfg Config, obstacles []haven.Obstacle) vmrestart.PlanVM {
	needs := vm.Facts.Needs
	p := vmrestart.PlanVM{
		ID: vm.ID, Name: vm.Name, MemoryMiB: vm.MemoryMiB, OverheadMiB: cfg.OverheadMiB, HugePages: mayUseHugePages(vm), VCPUs: vm.VCPUs,
		Priority: policy.Priority, Last: vm.Owner, RanOn: vm.LastHost,
		Allowed: policy.AllowedHosts, Preferred: policy.PreferredHosts, Groups: planGroups(policy.Groups),
		MachineType: needs.MachineType, CPUModel: needs.CPUModel, Networks: needs.Networks,
	}
	if len(obstacles) > 0 {
		// The VM depends on something that only its own host has, which overrides the policy.
		o := obstacles[0]
		p.Allowed, p.AllowedWhy = []haven.HostID{vm.Owner}, fmt.Sprintf("it can run on %s only (%s): %s", vm.Owner, o.Reason, o.Why)
	}
	return p
}

// groupsOf returns a VM's placement groups. Most VMs have none, so it avoids merging their policies.
func groupsOf(s *ledger.State, vm *ledger.VM) []vmrestart.PlanGroup {
	if len(s.DeclaredGroups(vm)) == 0 {
		return nil
	}
	return planGroups(s.PolicyOf(vm).Groups)
}

func planGroups(groups []haven.Group) []vmrestart.PlanGroup {
	var all []vmrestart.PlanGroup
	for _, g := range groups {
		all = append(all, vmrestart.PlanGroup{Name: g.Name, Apart: g.Rule == haven.KeepApart, Strict: g.Strength == haven.GroupStrict})
	}
	return all
}

// startPatience is how long a start may take before the VMs that are queued for the same host are placed
// elsewhere.
const startPatience = 10 * time.Second

// hostAllocation sums up the VMs that the ledger assigns to one host.
type hostAllocation struct {
	starting int
	slow     bool // one of the starts has exceeded startPatience
	// unreportedMiB is the memory, and vcpus the vCPUs, of VMs that the host's own report
	// does not count yet.
	unreportedMiB uint64
	vcpus         int
	// unreportedHugeMiB is the part of unreportedMiB, and of the reserved memory, that is huge pages.
	unreportedHugeMiB uint64
	groups            map[vmrestart.PlanGroup]int
	// assignedMiB is the memory of the ledger's VMs that run, start or arrive there.
	assignedMiB uint64
	waiting     []*ledger.VM // see keepsMemoryReserved
	// movedIn is when Haven last brought one of these VMs from another host, and started is when it last
	// started one for an operator; see noteArrival.
	movedIn, started time.Time
}

// join counts a VM as a member of its groups on this host.
func (t *hostAllocation) join(s *ledger.State, vm *ledger.VM) {
	for _, g := range groupsOf(s, vm) {
		t.groups[g]++
	}
}

// hostAllocations sums up, for each host, the VMs that run, start or arrive there.
func hostAllocations(s *ledger.State, in Input, cfg Config) map[haven.HostID]*hostAllocation {
	all := map[haven.HostID]*hostAllocation{}
	at := func(id haven.HostID) *hostAllocation {
		if all[id] == nil {
			all[id] = &hostAllocation{groups: map[vmrestart.PlanGroup]int{}}
		}
		return all[id]
	}
	for id := range s.Claims {
		c, vm := s.ClaimOn(id), s.VMs[id]
		if c.Host == "" || mayRun(s, vm) {
			continue
		}
		t := at(c.Host)
		t.assignedMiB += c.MemoryMiB
		if in.Hosts[c.Host].LastInventory().Has(id) != haven.Yes {
			t.unreportedMiB += c.MemoryMiB + cfg.OverheadMiB
			t.vcpus += c.VCPUs
		}
		if vm != nil {
			t.join(s, vm)
		}
	}
	for _, vm := range s.VMs {
		if mig := vm.OpenMigration(); mig != nil && vm.Phase == ledger.PhaseOwned { // A migrating VM counts on both hosts.
			t := at(mig.To)
			t.noteArrival(vm, mig.To)
			t.assignedMiB += vm.MemoryMiB
			if in.Hosts[mig.To].LastInventory().Has(vm.ID) == haven.No {
				t.unreportedMiB += vm.MemoryMiB + cfg.OverheadMiB
				t.unreportedHugeMiB += hugePagesMiB(vm)
				t.vcpus += vm.VCPUs
			}
			t.join(s, vm)
		}
		if keepsMemoryReserved(s, &in, vm) {
			t := at(vm.LastHost)
			t.noteArrival(vm, vm.LastHost)
			t.waiting = append(t.waiting, vm)
		}
		if !vm.RunsOrStarts() || leftItsOwner(&in, vm) {
			continue
		}
		t := at(vm.Owner)
		t.noteArrival(vm, vm.Owner)
		t.assignedMiB += vm.MemoryMiB
		if vm.Phase == ledger.PhaseOrdered {
			t.starting++
			age := in.Now.Sub(vm.Order.CommittedAt) // another master's clock may be ahead
			t.slow = t.slow || age < 0 || age > startPatience
		}
		if vm.Phase == ledger.PhaseOrdered || in.Hosts[vm.Owner].LastInventory().Has(vm.ID) == haven.No {
			t.unreportedMiB += vm.MemoryMiB + cfg.OverheadMiB
			t.unreportedHugeMiB += hugePagesMiB(vm)
			t.vcpus += vm.VCPUs
		}
		t.join(s, vm)
	}
	return all
}

// Candidates describes the hypervisors for the planner, from the ledger and the master's current views.
func Candidates(s *ledger.State, in Input, cfg Config) []vmrestart.PlanHost {
	there := hostAllocations(s, in, cfg)
	outage := slices.ContainsFunc(in.SafetyLimits, func(h haven.Hold) bool { return h.Reason == haven.HoldStorageOutage })
	var hosts []vmrestart.PlanHost
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		if h.Role == haven.RoleWitness {
			continue
		}
		view, t := in.Hosts[id], there[id]
		if t == nil {
			t = &hostAllocation{}
		}
		if outage && view.Verdict == haven.VerdictStorageLost {
			// The heartbeat store has failed for all hosts, which implies nothing about this host or the VMs' disks. The
			// target checks the disks before a start.
			view.Verdict = haven.VerdictUnknown
		}
		quarantined := view.Quarantine != ""
		view.Quarantine = "" // A quarantine only makes the host the last choice, so whyRefusesVMs must not see it.
		running := 0
		for _, info := range view.LastInventory().VMs {
			if info.State.Present() {
				running++
			}
		}
		free := unallocatedMiB(view, cfg.MemoryPercent)
		free -= min(free, t.unreportedMiB+cfg.ReserveMiB+uint64(running)*cfg.OverheadMiB)
		huge := freeHugePagesMiB(view.Load, cfg.MemoryPercent)
		returning, free := t.reserve(h, &cfg, free, huge)
		hosts = append(hosts, vmrestart.PlanHost{
			ID: id, Refuses: whyRefusesVMs(s, h, view), LastResort: quarantined, Hardware: h.Hardware.Degree(), FreeMiB: free,
			HugePagesMiB: huge - int64(t.unreportedHugeMiB), HostExcessMiB: hostExcessMiB(view, &cfg),
			CPUs: view.Load.CPUs, VCPUs: view.Load.VCPUsRunning + t.vcpus, LoadPercent: view.Load.BusyPercent, Zone: cfg.Hosts[id].Zone,
			Starting: t.starting, Slow: t.slow, Running: running, Groups: t.groups, Returning: returning,
			MachineTypes: offered(view.Capabilities.MachineTypes), CPUModels: offered(view.Capabilities.CPUModels), Networks: offered(view.Capabilities.Networks),
		})
	}
	return hosts
}

// unallocatedMiB returns the memory in MiB that is not allocated to a host's VMs, if they may use percent of the
// total.
func unallocatedMiB(view HostView, percent uint64) uint64 {
	if percent == 0 || percent == 100 {
		return view.Load.MemoryFreeMiB
	}
	free := view.Load.MemoryMiB * percent / 100
	for _, info := range view.LastInventory().VMs {
		if view.LastInventory().Has(info.ID) != haven.No {
			free -= min(free, info.MemoryMiB)
		}
	}
	return free
}

// foundRunning returns the VM that a command records as running on a host, or nil.
func foundRunning(s *ledger.State, cmd ledger.Command) (*ledger.VM, haven.HostID) {
	switch c := cmd.(type) {
	case ledger.MoveVM:
		return s.VMs[c.VM], c.Host
	case ledger.ObserveVM:
		if c.Desired == ledger.DesiredRunning {
			return s.VMs[c.VM], c.Host
		}
	}
	return nil, ""
}

// withManualMoves corrects the hosts' group counts for VMs that this step found migrated or started by hand. The ledger
// does not show them yet, so a placement could otherwise break a strict rule.
func withManualMoves(s *ledger.State, hosts []vmrestart.PlanHost, found []ledger.Command) []vmrestart.PlanHost {
	for _, c := range found {
		vm, host := foundRunning(s, c)
		if vm == nil {
			continue
		}
		countedByClaim := !mayRun(s, vm) && s.ClaimOn(vm.ID).Host == host
		for i := range hosts {
			by := 0
			if hosts[i].ID == host && !countedByClaim {
				by++
			}
			if hosts[i].ID == vm.Owner && vm.RunsOrStarts() {
				by--
			}
			if by != 0 && hosts[i].Groups == nil {
				hosts[i].Groups = map[vmrestart.PlanGroup]int{}
			}
			for _, g := range planGroups(s.PolicyOf(vm).Groups) {
				if by != 0 {
					hosts[i].Groups[g] += by
				}
			}
		}
	}
	return hosts
}

// discountLeaving removes VMs from the affinity counts of their hosts, so that a departing VM ties neither itself nor its
// group to that host. They still count for anti-affinity, because they may stay after all.
func discountLeaving(s *ledger.State, hosts []vmrestart.PlanHost, vms ...*ledger.VM) {
	for _, vm := range vms {
		i := slices.IndexFunc(hosts, func(h vmrestart.PlanHost) bool { return h.ID == vm.Owner })
		if i < 0 || hosts[i].Groups == nil {
			continue
		}
		for _, g := range groupsOf(s, vm) {
			if !g.Apart {
				hosts[i].Groups[g]--
			}
		}
	}
}

// offered converts a host's list of capabilities for the planner. nil means unknown.
func offered(names []string) vmrestart.Offer {
	return vmrestart.Offer{Known: names != nil, Names: names}
}

// whyRefusesVMs returns why a host cannot take VMs now, or "".
func whyRefusesVMs(s *ledger.State, h *ledger.Host, view HostView) string {
	in := s.Incidents[h.Incident]
	switch {
	case h.HasProof():
		return "it is confirmed off"
	case h.HasCutOrStaleCopies():
		return "it was cut off from its storage, and is not readmitted yet"
	case in != nil && in.Step != haven.StepSuspected && in.Boot == h.Boot:
		return "it is in incident " + string(in.ID)
	case !view.Connected:
		return "its agent does not report"
	case view.Verdict != haven.VerdictHealthy && view.Verdict != haven.VerdictUnknown:
		// An unknown verdict is accepted: it means that the master cannot trust its own connectivity. That stops fencing,
		// but not the restart of VMs whose host is confirmed off (P6).
		return "it is " + plain.Verdict(view.Verdict)
	case h.Maintenance != nil:
		return "it was put into maintenance by " + h.Maintenance.By
	case h.Fenced != nil:
		return fmt.Sprintf("it was fenced in incident %s and gets no VMs until you run: haven fence release %s", h.Fenced.Incident, h.ID)
	case view.Quarantine != "":
		return "it is " + view.Quarantine
	case view.Leave != haven.LeaveNone:
		return fmt.Sprintf("it is leaving: %s", view.Leave)
	case view.RefusalReason != "":
		return view.RefusalReason
	}
	return ""
}
