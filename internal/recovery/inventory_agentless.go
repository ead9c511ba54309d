package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/vmrestart"
)

// A host is agentless if its machine runs but its agent shows no activity, as after a boot with a broken
// haven.yaml. It cannot confirm which VMs it has, so starts normally wait for it (P1). There is one
// exception: if it enforced the start guard, other hosts' VMs may start where they last ran, as they would
// without Haven (P12).

// examineAgentless returns the last known VMs of a host that would count as dark if its machine
// were inactive too, or nil. It returns nil during the start-up grace period, when the agent may
// be about to report.
func (ic *inventoryCache) examineAgentless(k *knowledge.Host) *darkHost {
	inGrace := slices.ContainsFunc(ic.in.SafetyLimits, func(b haven.Hold) bool { return b.Reason == haven.HoldGrace })
	if inGrace || k.AgentAliveAfter(ic.now.Add(-ic.cfg.DarkAfter)).Is != haven.No {
		return nil
	}
	lists, _ := examineLists(&ic.cfg, k)
	return lists
}

// skipAgentlessHosts adjusts the hosts' answers for a VM that starts or runs on target. Agentless hosts
// that the VM need not wait for are counted as dark.
func (ic *inventoryCache) skipAgentlessHosts(s *ledger.State, vm *ledger.VM, said presence, target haven.HostID) presence {
	if len(said.skippableAgentless) == 0 || slices.ContainsFunc(said.present, func(id haven.HostID) bool { return id != target }) {
		return said
	}
	for _, id := range said.skippableAgentless {
		if !s.MaySkipAgentlessHost(vm, target, s.Hosts[id]) {
			continue
		}
		passed := func(other haven.HostID) bool { return other == id }
		said.unanswered = slices.DeleteFunc(slices.Clone(said.unanswered), passed)
		said.pending = slices.DeleteFunc(slices.Clone(said.pending), passed)
		said.dark = append(slices.Clip(said.dark), ledger.DarkHost{Host: id, Boot: s.Hosts[id].Boot, Alive: true})
	}
	return ic.settleDark(vm, said)
}

// lastHostAccepts reports whether a VM may be ordered to its last host now.
func (rs *restarter) lastHostAccepts(s *ledger.State, vm *ledger.VM) bool {
	h, view := s.Hosts[vm.LastHost], rs.in.Hosts[vm.LastHost]
	view.Quarantine = "" // It only ranks the host last.
	allowed := PlanVMFor(s, vm, rs.cfg).Allowed
	if h == nil || whyRefusesVMs(s, h, view) != "" {
		return false
	}
	return len(allowed) == 0 || slices.Contains(allowed, h.ID)
}

// keepOnLastHost restricts a VM to its last host if the start does not wait for an agentless host.
func keepOnLastHost(want *vmrestart.PlanVM, vm *ledger.VM, said presence) {
	if i := slices.IndexFunc(said.dark, func(d ledger.DarkHost) bool { return d.Alive }); i >= 0 {
		want.Allowed = []haven.HostID{vm.LastHost}
		want.AllowedWhy = "the VM can start only on its last host until " + string(said.dark[i].Host) + " reports its VMs"
	}
}
