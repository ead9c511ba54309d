package evidence

import (
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

// mountsValidFor is how long a host's last report counts as a statement of what it mounts.
const mountsValidFor = time.Minute

// ServedStorage returns, for each of the given hypervisors, the storage that other hosts get from it. Hypervisors that
// serve none are left out.
func (e *Store) ServedStorage(hypervisors []haven.HostID, now time.Time) map[haven.HostID]haven.ServedStorage {
	e.mu.Lock()
	defer e.mu.Unlock()
	owners := map[netip.Addr]haven.HostID{}
	for _, id := range hypervisors {
		if rep := e.reports[id]; rep != nil {
			for _, addr := range rep.Setup.Addresses {
				owners[addr] = id
			}
		}
	}
	all := map[haven.HostID]haven.ServedStorage{}
	for _, rep := range e.reports {
		if now.Sub(rep.At) > mountsValidFor {
			continue
		}
		for _, remote := range rep.Setup.RemoteStorage {
			server := soleServer(remote, rep.Setup.Addresses, owners)
			if server == "" {
				continue
			}
			served := all[server]
			if remote.Store != "" {
				served.Stores = insertOnce(served.Stores, remote.Store)
			} else {
				served.Paths = insertOnce(served.Paths, remote.Path)
			}
			all[server] = served
		}
	}
	return all
}

// soleServer returns the hypervisor that has all the addresses of a storage, or "". A host's own addresses do not
// count: every host may have the same one on a bridge, and serve itself there.
func soleServer(remote peer.RemoteStorage, own []netip.Addr, owners map[netip.Addr]haven.HostID) (server haven.HostID) {
	for i, addr := range remote.Servers {
		if slices.Contains(own, addr) || (i > 0 && owners[addr] != server) {
			return ""
		}
		server = owners[addr]
	}
	return server
}

func insertOnce(sorted []string, name string) []string {
	if i, found := slices.BinarySearch(sorted, name); !found {
		return slices.Insert(sorted, i, name)
	}
	return sorted
}
