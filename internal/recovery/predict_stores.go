package recovery

import (
	"cmp"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
)

// storeKey tells stores apart. With a wrong mount, hosts have different stores under one name,
// and do not see each other's heartbeats there.
type storeKey struct{ name, id string }

// usualStoreIDs returns, for each name, the ID of the store that most hosts have.
func usualStoreIDs(hosts map[haven.HostID]HostFacts) map[string]string {
	usual, counts := map[string]string{}, map[storeKey]int{}
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		for name, id := range hosts[host].StoreIDs {
			key := storeKey{name, id}
			if counts[key]++; counts[key] > counts[storeKey{name, usual[name]}] {
				usual[name] = id
			}
		}
	}
	return usual
}

// storeOf returns the store that a host has under a name. If the host reports no ID for it, the ID that most hosts
// report is assumed.
func (p *Predictor) storeOf(h HostFacts, name string) storeKey {
	return storeKey{name, cmp.Or(h.StoreIDs[name], p.usualStores[name])}
}

// DifferentStores returns the names of the stores whose ID on this host differs from their ID on most hosts.
func (p *Predictor) DifferentStores(host haven.HostID) (names []string) {
	for name, id := range p.f.Hosts[host].StoreIDs {
		if id != p.usualStores[name] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
