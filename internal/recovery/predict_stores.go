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
			counts[key]++
			if counts[key] > counts[storeKey{name, usual[name]}] {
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

// detectWithoutRecord adds an obstacle if the failed host has never written to a store that the survivors use.
// They would then not see its heartbeat stop. A BMC that reports off needs no such reading.
func (f *failure) detectWithoutRecord(left survivors) {
	if len(f.noStore) > 0 || !f.survivingVotersLackRecord() {
		return
	}
	o := obstacle(f.h.ID, haven.HoldStorageOutage, "")
	o.Fault, o.Pending = FaultLoneReader, len(f.facts.Stores) == 0
	for name, works := range f.facts.Stores {
		if works == haven.Yes && left.working[f.storeOf(f.facts, name)] > 0 {
			return // It writes to a survivor's store, so the voters' answers are outdated or incomplete.
		}
		o.Pending = o.Pending || works == haven.Unknown
	}
	f.unconfirmed = append(f.unconfirmed, o)
}

// survivingVotersLackRecord reports whether some surviving voter uses a store, and none of them finds a record of
// the failed host.
func (f *failure) survivingVotersLackRecord() bool {
	lack := false
	for _, id := range f.f.Voters {
		voter := f.f.Hosts[id]
		if !f.survives(id) || !slices.Contains(slices.Collect(maps.Values(voter.Stores)), haven.Yes) {
			continue
		}
		if !slices.Contains(voter.NoRecordOf, f.h.ID) {
			return false
		}
		lack = true
	}
	return lack
}
