package hostcheck

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// targets chooses the hosts on which each VM is checked.
type targets struct {
	s        *ledger.State
	all      []haven.HostID // the hypervisors that are not known to be off, sorted
	maxPerVM int
}

func newTargets(s *ledger.State) targets {
	t := targets{s: s}
	for _, id := range s.HostIDs() {
		if h := s.Hosts[id]; h.Role != haven.RoleWitness && h.Boot != "" && !h.ConfirmedOff() {
			t.all = append(t.all, id)
		}
	}
	needs := 1
	for _, vm := range s.VMs {
		needs += max(1, len(vm.Facts.Needs.Host), len(vm.Facts.Needs.Disks))
	}
	t.maxPerVM = max(minHosts, maxResults/needs)
	return t
}

// of returns the hosts on which to check a VM: those that its policy allows, except its own host. If there are
// more than t.most, it takes the ones that follow the VM's host in name order, which spreads the checks over the
// cluster.
func (t targets) of(vm *ledger.VM) []haven.HostID {
	own, allowed := lastHostOf(vm), t.s.PolicyOfMove(vm).AllowedHosts
	first, _ := slices.BinarySearch(t.all, own)
	var hosts []haven.HostID
	for i := 0; i < len(t.all) && len(hosts) < t.maxPerVM; i++ {
		if id := t.all[(first+i)%len(t.all)]; id != own && (len(allowed) == 0 || slices.Contains(allowed, id)) {
			hosts = append(hosts, id)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// toAsk returns the hosts to ask about a VM's needs. They include its own host while its start there keeps failing,
// so that the VM can start as soon as that host has what it lacked.
func (t targets) toAsk(vm *ledger.VM) []haven.HostID {
	hosts, own := t.of(vm), lastHostOf(vm)
	if vm.Phase != ledger.PhaseOwned && failedOnLastHost(vm) && slices.Contains(t.all, own) {
		hosts = append(hosts, own)
	}
	return hosts
}

func failedOnLastHost(vm *ledger.VM) bool {
	return slices.ContainsFunc(vm.Attempts, func(a ledger.Attempt) bool {
		return a.Host == lastHostOf(vm) && a.CountsAgainstLimit() && !a.StoppedUnexpectedly
	})
}

// lastHostOf is the host that has the VM's local files.
func lastHostOf(vm *ledger.VM) haven.HostID { return cmp.Or(vm.LastHost, vm.Owner) }
