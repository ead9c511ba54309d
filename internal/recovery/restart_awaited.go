package recovery

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Condition is a readiness condition of one VM, which another VM's start_after policy waits for.
type Condition struct {
	VM    haven.VMID
	Ready haven.Readiness // running, guest-agent or tcp:PORT
}

// MaxAwaited is how many conditions one host is asked about.
const MaxAwaited = 256

// AwaitedConditions returns the conditions that each host's agent should monitor: the dependencies of VMs that have no host,
// or whose host has an open incident. Normally there are none. ReadyRunning is included for every dependency,
// because a start_after delay counts from when the dependency began to run.
func AwaitedConditions(s *ledger.State) map[haven.HostID][]Condition {
	waits := map[haven.VMID][]haven.StartAfter{}
	for id, vm := range s.VMs {
		h := s.Hosts[vm.Owner]
		hasIncident := h != nil && h.Incident != ""
		if vm.Desired == ledger.DesiredRunning && (vm.Phase == ledger.PhaseFreed || hasIncident) {
			if after := s.PolicyOf(vm).StartAfter; len(after) > 0 {
				waits[id] = after
			}
		}
	}
	if len(waits) == 0 {
		return nil
	}
	all := map[haven.HostID][]Condition{}
	for id, conditions := range vmrestart.Awaited(queueOf(s, waits)) {
		vm := s.VMs[id]
		if vm.Phase == ledger.PhaseFreed {
			continue
		}
		all[vm.Owner] = append(all[vm.Owner], Condition{id, haven.ReadyRunning})
		for _, ready := range conditions {
			if needsGuest(ready) {
				all[vm.Owner] = append(all[vm.Owner], Condition{id, ready})
			}
		}
	}
	for host, list := range all {
		slices.SortFunc(list, func(a, b Condition) int { return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Ready, b.Ready)) })
		all[host] = list[:min(len(list), MaxAwaited)]
	}
	return all
}

// queueOf describes all VMs as if those in waits were queued, and the others ran.
func queueOf(s *ledger.State, waits map[haven.VMID][]haven.StartAfter) []vmrestart.WaveVM {
	vms := make([]vmrestart.WaveVM, 0, len(s.VMs))
	for id, vm := range s.VMs {
		w := vmrestart.WaveVM{ID: id, Name: vm.Name, Phase: vmrestart.WaveRunning, After: waits[id]}
		if w.After != nil {
			w.Phase = vmrestart.WaveQueued
		}
		vms = append(vms, w)
	}
	return vms
}
