package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// Admission is the input of an admission check, which tests whether starting one more VM leaves enough spare
// capacity for a failover. It holds models of the cluster before and after the start, which
// [Admission.Shortage] compares. The zero value allows the start.
type Admission struct {
	vm            haven.VMID
	host          haven.HostID // empty if Haven chooses it
	before, after pendingInput
}

// pendingInput is a PlanningInput (the planner's model of hosts and running VMs), plus the VMs that are waiting
// for Haven to choose their host.
type pendingInput struct {
	PlanningInput
	waiting []vmrestart.PlanVM
}

// Shortage is a failed admission check. The zero value means that there is room.
type Shortage struct {
	Host haven.HostID // where the VM would start
	Why  string
}

// PrepareAdmission prepares the admission check of a start by hand; [Admission.Shortage] gives the result.
// A VM that is meant to run already, such as one that waits for its failover, always passes.
func PrepareAdmission(s *ledger.State, in Input, cfg Config, c ledger.Claim) Admission {
	if vm := s.VMs[c.VM]; vm != nil && vm.Desired == ledger.DesiredRunning {
		return Admission{}
	}
	trial := *s
	trial.Claims = map[haven.VMID]ledger.Claim{}
	maps.Copy(trial.Claims, s.Claims)
	delete(trial.Claims, c.VM)
	before := inputWithStarts(&trial, in, cfg)
	trial.Claims[c.VM] = c
	return Admission{c.VM, c.Host, before, inputWithStarts(&trial, in, cfg)}
}

// PrepareAdmissionOfStopped prepares the admission check of "haven vm start". If the VM is not stopped or is already
// being started, the check passes: the ledger rejects such a request with a more useful error.
// on is the host that the operator has named, if any.
func PrepareAdmissionOfStopped(s *ledger.State, in Input, cfg Config, id haven.VMID, on haven.HostID) Admission {
	vm := s.VMs[id]
	if !vm.IsStopped() || s.ClaimOn(id).Host != "" {
		return Admission{}
	}
	before := inputWithStarts(s, in, cfg)
	want := PlanVMFor(s, vm, cfg)
	want.Lacks = unmetBy(vm, hostsLacking(in), in)
	if on != "" { // The host is only preferred, because the VM must still be able to fail over.
		want.Preferred = []haven.HostID{on}
	}
	after := pendingInput{before.PlanningInput, append(slices.Clone(before.waiting), want)}
	after.Hosts = Candidates(withStartRequest(s, vm), in, cfg)
	return Admission{vm: id, before: before, after: after}
}

// StoppedInEndedBoot reports whether a protected VM is stopped, and belongs to a boot of its host that has since
// ended. vm may be nil.
func StoppedInEndedBoot(s *ledger.State, vm *ledger.VM) bool {
	if vm == nil || vm.Unprotected {
		return false
	}
	stopped := vm.Phase == ledger.PhaseOwned && vm.Desired != ledger.DesiredRunning
	return stopped && !s.IsLiveBoot(vm.Owner, vm.OwnerBoot)
}

// inputWithStarts builds the model of the cluster as [NewPlanningInput] does, and adds the pending
// starts: VMs that wait for Haven to start them, and VMs that are being started by hand and will be
// protected. It leaves out VMs that Haven has given up, or that wait for their host's maintenance to end.
func inputWithStarts(s *ledger.State, in Input, cfg Config) pendingInput {
	o, lacking := pendingInput{PlanningInput: NewPlanningInput(s, in, cfg)}, hostsLacking(in)
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		waits := vm.Phase == ledger.PhaseFreed && vm.GaveUp == nil && !s.HeldForMaintenance(vm)
		if waits && s.ClaimOn(id).Host == "" { // A VM that is being started by hand is added below.
			want := PlanVMFor(s, vm, cfg)
			want.Lacks = unmetBy(vm, lacking, in)
			o.waiting = append(o.waiting, want)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.Claims)) {
		c, known := s.ClaimOn(id), s.VMs[id]
		switch {
		case c.Host == "": // The claim is no longer valid.
			continue
		case mayRun(s, known): // The model has the VM already.
			continue
		case known == nil && whyNotSelected(s, cfg.ProtectAll, id, false) != "": // The VM will not be protected.
			continue
		}
		vm := ledger.VM{ID: id}
		if known != nil {
			vm = *known
		}
		vm.Name = c.Name
		vm.Owner = c.Host
		vm.MemoryMiB = c.MemoryMiB
		vm.VCPUs = c.VCPUs
		o.VMs = append(o.VMs, PlanVMFor(s, &vm, cfg))
	}
	return o
}

// withWaitingPlaced plans a host for each waiting VM, and returns the model as if those VMs already ran there:
// the planned host is stored as the VM's last host. VMs that fit nowhere are left out. A VM that returns
// to its previous host takes no further capacity, because that host has reserved it already.
func (p pendingInput) withWaitingPlaced() PlanningInput {
	o, limits := p.PlanningInput, p.Limits
	o.Hosts = slices.Clone(o.Hosts)
	o.VMs = slices.Clip(o.VMs)
	limits.StartsPerHost = math.MaxInt
	for i, at := range vmrestart.Plan(p.waiting, p.Hosts, limits) {
		if at.Host == "" {
			continue
		}
		vm, h := p.waiting[i], &o.Hosts[slices.IndexFunc(o.Hosts, func(h vmrestart.PlanHost) bool { return h.ID == at.Host })]
		if !slices.Contains(h.Returning, vm.ID) {
			h.TakeMemory(&vm)
			h.VCPUs += vm.VCPUs
		}
		vm.Last = at.Host
		o.VMs = append(o.VMs, vm)
	}
	return o
}

func (o PlanningInput) plannedVM(id haven.VMID) (vm vmrestart.PlanVM) {
	if i := slices.IndexFunc(o.VMs, func(vm vmrestart.PlanVM) bool { return vm.ID == id }); i >= 0 {
		vm = o.VMs[i]
	}
	return vm
}

// Shortage reports which VM the start would leave without room, either now or after the given number of
// host failures. For the worst combinations of failed hosts, it compares the missing memory with and
// without the start, and names a VM that would find no host. It returns the zero value if the start
// makes nothing worse.
func (a Admission) Shortage(failures int) Shortage {
	if failures == 0 || len(a.after.Hosts) == 0 {
		return Shortage{}
	}
	without, with := a.before.withWaitingPlaced(), a.after.withWaitingPlaced()
	host := cmp.Or(a.host, with.plannedVM(a.vm).Last)
	for _, vm := range without.VMs[len(a.before.VMs):] {
		if with.plannedVM(vm.ID).ID == "" {
			return Shortage{host, fmt.Sprintf("there would be no room for %s, which is waiting to start", vm.Name)}
		}
	}
	after := with.Survives(failures)
	if after.Lost == 0 {
		return Shortage{}
	}
	before := without.Survives(failures)
	for _, loss := range after.Worst {
		i := slices.IndexFunc(before.Worst, func(l vmrestart.Loss) bool { return slices.Equal(l.Hosts, loss.Hosts) })
		if i >= 0 && loss.MissingMiB <= before.Worst[i].MissingMiB {
			continue
		}
		for _, left := range loss.Left {
			if left.Hold == haven.HoldCapacity {
				name := with.plannedVM(left.VM).Name
				return Shortage{host, fmt.Sprintf("there would be no room for %s if %s failed (restart.host_failures is %d)", name, plain.Join(loss.Hosts), failures)}
			}
		}
	}
	return Shortage{}
}
