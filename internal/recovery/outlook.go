package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// PlanningInput is the planner's input for predicting the effect of host failures. It is built as for a real restart,
// from the VMs that run now.
type PlanningInput struct {
	Hosts []vmrestart.PlanHost
	// VMs are those that run or are being started. The field Last of each is its current host.
	VMs    []vmrestart.PlanVM
	Limits vmrestart.PlanLimits
	// WaitingVMs is the number of VMs that are already waiting for a host.
	WaitingVMs int
	// Offline has, for each VM, the hosts on which one of its networks is down or has cut a guest off, and the reason.
	Offline map[haven.VMID]map[haven.HostID]string
}

// NewPlanningInput returns the PlanningInput for the cluster's current state.
func NewPlanningInput(s *ledger.State, in Input, cfg Config) PlanningInput {
	return planningInputOf(s, in, cfg, s.VMIDs())
}

// NewPlanningInputFor returns a PlanningInput with which Unplaced plans the failure of only these hosts. Of the other
// hosts' VMs it has only the members of placement groups, which restrict a plan but are not placed.
func NewPlanningInputFor(s *ledger.State, in Input, cfg Config, hosts map[haven.HostID]bool) PlanningInput {
	var ids []haven.VMID
	for id, vm := range s.VMs {
		if hosts[vm.Owner] || len(s.DeclaredGroups(vm)) > 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	o := planningInputOf(s, in, cfg, ids)
	for i := range o.VMs {
		if !hosts[o.VMs[i].Last] {
			o.VMs[i].Priority = haven.PriorityOff
		}
	}
	return o
}

func planningInputOf(s *ledger.State, in Input, cfg Config, ids []haven.VMID) PlanningInput {
	o := PlanningInput{Hosts: Candidates(s, in, cfg), Limits: cfg.Limits}
	o.VMs = make([]vmrestart.PlanVM, 0, len(ids))
	lacking := hostsLacking(in)
	for _, id := range ids {
		vm := s.VMs[id]
		switch {
		case vm.Desired != ledger.DesiredRunning || vm.Unprotected || leftItsOwner(&in, vm):
		case vm.Phase == ledger.PhaseFreed:
			o.WaitingVMs++
		default:
			want := PlanVMFor(s, vm, cfg)
			want.Lacks = withFirmware(unmetBy(vm, lacking, in), s, vm)
			if StaysOffAfterFailure(s, vm) {
				want.Priority = haven.PriorityOff
			}
			o.VMs = append(o.VMs, want)
		}
	}
	o.addNetworks(s, &in, &cfg)
	return o
}

// Survives plans for the failure of any r hosts at once. It ignores VMs whose policy pins them to their host,
// because they are not meant to fail over.
func (o PlanningInput) Survives(r int) vmrestart.Survival {
	if r == 1 && len(o.Hosts) > 0 && len(o.Unplaced()) == 0 {
		return vmrestart.Survival{Failures: 1, Cases: len(o.Hosts), Tried: len(o.Hosts)}
	}
	vms := slices.Clone(o.VMs)
	for i := range vms {
		if Pinned(vms[i]) {
			vms[i].Priority = haven.PriorityOff
		}
	}
	return vmrestart.Survives(o.Hosts, vms, o.Limits, r)
}

// CountSingleHostVMs counts the VMs that may run on their host only.
func (o PlanningInput) CountSingleHostVMs() (n int) {
	for _, vm := range o.VMs {
		if tied(vm) {
			n++
		}
	}
	return n
}

func tied(vm vmrestart.PlanVM) bool { return len(vm.Allowed) == 1 && vm.Allowed[0] == vm.Last }

// Pinned reports whether a VM's policy allows only its current host. It is false for a VM that is tied to its host
// by an obstacle, such as a local disk.
func Pinned(vm vmrestart.PlanVM) bool { return tied(vm) && vm.AllowedWhy == "" }
