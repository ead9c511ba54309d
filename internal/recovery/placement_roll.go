package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// A roll (a rolling update; see package rollout) puts one host after another into maintenance. It ends such a
// maintenance early if VMs have nowhere else to run (P12). This file detects that case.

// OfferRollHosts makes the working hosts that a roll has in maintenance the last choice for VMs.
func OfferRollHosts(s *ledger.State, in Input, hosts []vmrestart.PlanHost) {
	if !s.Rollout.Active() || s.Shutdown.Active() {
		return
	}
	for i, c := range hosts {
		if h := s.Hosts[c.ID]; s.Rollout.OwnsMaintenanceOf(h) && h.Removal == nil {
			hosts[i].Refuses, hosts[i].LastResort = whyRefusesDespiteMaintenance(s, in, c.ID), true
		}
	}
}

// whyRefusesDespiteMaintenance returns why a host could not even be the last choice if its maintenance ended, or "".
func whyRefusesDespiteMaintenance(s *ledger.State, in Input, id haven.HostID) string {
	h, view := *s.Hosts[id], in.Hosts[id]
	h.Maintenance, view.Quarantine = nil, ""
	return whyRefusesVMs(s, &h, view)
}

// NeededFromRoll returns a host that the active roll has in maintenance, and a VM that stays down
// only because of that. It returns "" and nil if there is none.
func NeededFromRoll(s *ledger.State, in Input, cfg Config) (haven.HostID, *ledger.VM) {
	waiting := slices.DeleteFunc(s.VMIDs(), func(id haven.VMID) bool { return !strandedByRoll(s, s.VMs[id]) })
	if len(waiting) == 0 || s.Disarm != nil {
		return "", nil
	}
	placement := dryRun(s, in, cfg).placement
	var vms []vmrestart.PlanVM
	for _, id := range waiting[:min(len(waiting), planAtOnce)] {
		want := PlanVMFor(s, s.VMs[id], cfg)
		want.Lacks = placement.startObstaclesByHost(s, s.VMs[id])
		if s.HeldForMaintenance(s.VMs[id]) {
			want.Allowed = []haven.HostID{want.Last}
		} else if s.VMs[id].Hold.Reason == haven.HoldMaybeElsewhere {
			want.Allowed = []haven.HostID{s.VMs[id].LastHost}
		}
		vms = append(vms, want)
	}
	hosts := Candidates(s, in, cfg)
	OfferRollHosts(s, in, hosts)
	for _, p := range vmrestart.Plan(vms, hosts, cfg.Limits) {
		if s.Rollout.OwnsMaintenanceOf(s.Hosts[p.Host]) {
			return p.Host, s.VMs[p.VM]
		}
	}
	return "", nil
}

// strandedByRoll reports whether a VM may be down because of the roll. Either no host could be found for it since
// the roll began, or a power failure has interrupted the roll, and the VM can start only on the host that is in
// maintenance.
func strandedByRoll(s *ledger.State, vm *ledger.VM) bool {
	switch r := s.Rollout; {
	case vm.Phase != ledger.PhaseFreed || vm.Desired != ledger.DesiredRunning || vm.Unprotected:
		return false
	case s.HeldForMaintenance(vm):
		return r.State == ledger.RollPaused && rebootedWithOthers(s, s.Hosts[vm.Freed.Host])
	case vm.Hold.Reason == haven.HoldMaybeElsewhere: // Only its last host may start it without a silent host's answer.
		last := s.Hosts[vm.LastHost]
		return r.State == ledger.RollPaused && r.OwnsMaintenanceOf(last) && rebootedWithOthers(s, last)
	default:
		return (vm.Hold.Reason == haven.HoldNoHost || vm.Hold.Reason == haven.HoldCapacity) && !vm.Hold.Since.Before(r.At)
	}
}

// rebootedWithOthers reports whether a host and at least one other have rebooted since its
// maintenance began. A roll reboots only one.
func rebootedWithOthers(s *ledger.State, h *ledger.Host) bool {
	for _, other := range s.Hosts {
		if other != h && other.RebootedAt.After(h.Maintenance.At) {
			return h.RebootedAt.After(h.Maintenance.At)
		}
	}
	return false
}
