package recovery

import (
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// DrainMove is the plan for one VM when its host is drained, that is, emptied for maintenance. The VM
// migrates to To, or Obstacle says why it cannot. If both are empty, the VM is shut down.
type DrainMove struct {
	VM       *ledger.VM // Unprotected is set if the VM is not protected
	To       haven.HostID
	Obstacle string
	// Stoppable is set if Haven could shut the VM down instead.
	Stoppable bool
}

// PlanDrain plans the migrations that would empty a host, with the planner that would make them.
// The VMs in stop are not moved.
func PlanDrain(s *ledger.State, in Input, cfg Config, host haven.HostID, stop []haven.VMID) (moves []DrainMove) {
	var pending []pendingMove
	inv := in.Hosts[host].LastInventory()
	for _, info := range inv.VMs {
		vm, why := s.VMs[info.ID], ""
		if vm == nil {
			vm = unlistedVM(info, host)
			why = WhyNotTrackable(info)
		} else if info.State == haven.VMPaused {
			why = "it is paused"
		}
		switch {
		case !info.State.Present() || vm.InAnyMigration():
		case why != "" || slices.Contains(stop, vm.ID):
			moves = append(moves, DrainMove{VM: vm, Obstacle: why})
		default:
			pending = append(pending, pendingMove{vm: vm})
		}
	}
	return append(moves, planAll(s, in, cfg, pending)...)
}

// unlistedVM describes a VM that the ledger does not have.
func unlistedVM(info haven.VMInfo, host haven.HostID) *ledger.VM {
	return &ledger.VM{ID: info.ID, Name: info.Name, MemoryMiB: info.MemoryMiB, VCPUs: info.VCPUs, Owner: host, Unprotected: true}
}

// PlanReturn plans the return of the VMs that left a host, as if its maintenance had ended.
func PlanReturn(s *ledger.State, in Input, cfg Config, host haven.HostID) []DrainMove {
	after, h := *s, *s.Hosts[host]
	h.Maintenance, after.Hosts = nil, maps.Clone(s.Hosts)
	after.Hosts[host] = &h
	var pending []pendingMove
	for _, id := range s.VMIDs() {
		if vm := s.VMs[id]; AwayFrom(vm, host) {
			pending = append(pending, pendingMove{vm, moveRequest{to: host}})
		}
	}
	return planAll(&after, in, cfg, pending)
}

// AwayFrom reports whether a running VM has left a host for planned work, and is to return.
func AwayFrom(vm *ledger.VM, host haven.HostID) bool {
	return vm.ReturnTo != nil && vm.ReturnTo.Host == host && vm.Owner != host && vm.Runs()
}

// planAll plans migrations without a limit on how many run at once.
func planAll(s *ledger.State, in Input, cfg Config, pending []pendingMove) (moves []DrainMove) {
	if len(pending) == 0 {
		return nil
	}
	cfg.MovesPerHost = len(pending)
	for i, p := range dryRun(s, in, cfg).migrations.planMoves(s, pending, nil) {
		m := DrainMove{VM: pending[i].vm, To: p.Host, Stoppable: true}
		if p.Host == "" {
			m.Obstacle = p.Why
		}
		moves = append(moves, m)
	}
	return moves
}

// OutOfTries reports whether a VM's latest migration failed and the request behind it has no retries left.
func OutOfTries(vm *ledger.VM) bool {
	return vm.Migration != nil && new(migrator).attemptsExhausted(vm, vm.Migration.Request)
}

// Drained returns the planner's input as it would be after these moves, with the host in maintenance.
func (o PlanningInput) Drained(host haven.HostID, moves []DrainMove, overheadMiB uint64) PlanningInput {
	o.Hosts, o.VMs = slices.Clone(o.Hosts), slices.Clone(o.VMs)
	hosts, to := map[haven.HostID]*vmrestart.PlanHost{}, map[haven.VMID]haven.HostID{}
	for i := range o.Hosts {
		h := &o.Hosts[i]
		hosts[h.ID] = h
		h.Groups = map[vmrestart.PlanGroup]int{}
		if h.ID == host {
			h.Refuses = "it is in maintenance"
		}
	}
	for _, m := range moves {
		if h := hosts[m.To]; h != nil {
			to[m.VM.ID] = m.To
			h.TakeMemory(memoryOf(m.VM, overheadMiB))
			h.VCPUs += m.VM.VCPUs
		}
	}
	o.VMs = slices.DeleteFunc(o.VMs, func(vm vmrestart.PlanVM) bool { return vm.Last == host && to[vm.ID] == "" })
	for i := range o.VMs {
		vm := &o.VMs[i]
		if vm.Last == host {
			vm.Last = to[vm.ID]
		}
		if h := hosts[vm.Last]; h != nil {
			for _, g := range vm.Groups {
				h.Groups[g]++
			}
		}
	}
	return o
}
