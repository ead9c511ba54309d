package recovery

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// LocalNetwork is a network that ends at its host, such as libvirt's NAT network, with several VMs on it. A failover
// or a migration can put them on different hosts, where a network of the same name does not connect them.
type LocalNetwork struct {
	Host    haven.HostID
	Network haven.GuestNetwork
	VMs     []Neighbour // sorted by name
}

// Neighbour is a VM on a LocalNetwork.
type Neighbour struct {
	Name   string
	Groups []haven.Group
	pinned bool
}

// SeparableNeighbours returns the local networks whose VMs no rule keeps together, sorted by host.
func SeparableNeighbours(s *ledger.State, in *Input, cfg *Config) (all []LocalNetwork) {
	type place struct {
		host    haven.HostID
		network haven.GuestNetwork
	}
	on := map[place][]Neighbour{}
	for _, vm := range s.VMs {
		if !vm.Runs() || vm.Unprotected {
			continue
		}
		for _, n := range WatchedNetworks(s, vm, cfg) {
			if at := (place{vm.Owner, n}); in.Networks.Networks[n].LocalOn[vm.Owner] {
				on[at] = append(on[at], Neighbour{vm.Name, s.PolicyOf(vm).Groups, s.Pinned(vm)})
			}
		}
	}
	for at, vms := range on {
		if len(vms) > 1 && !inseparable(vms) {
			slices.SortFunc(vms, func(a, b Neighbour) int { return natural.Compare(a.Name, b.Name) })
			all = append(all, LocalNetwork{at.host, at.network, vms})
		}
	}
	slices.SortFunc(all, func(a, b LocalNetwork) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Network.String(), b.Network.String()))
	})
	return all
}

// inseparable reports whether all VMs are pinned to their host, or are in one keep-together group.
func inseparable(vms []Neighbour) bool {
	if !slices.ContainsFunc(vms, func(vm Neighbour) bool { return !vm.pinned }) {
		return true
	}
	return slices.ContainsFunc(vms[0].Groups, func(g haven.Group) bool {
		outside := func(vm Neighbour) bool { return !slices.Contains(vm.Groups, g) }
		return g.Rule == haven.KeepTogether && !slices.ContainsFunc(vms, outside)
	})
}
