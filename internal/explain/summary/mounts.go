package summary

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// Unmounted is a mount point for shared storage, with the hosts that need it but have nothing mounted there.
type Unmounted struct {
	Point string
	Hosts []haven.HostID
	// Store is set if a heartbeat store belongs on this mount. Disks is set if a VM that is waiting to start has
	// a disk there.
	Store, Disks bool
}

// unmountedSummaries returns one summary for each missing mount, with advice on how to mount it.
func (f Facts) unmountedSummaries() (all []client.Summary) {
	for _, u := range f.Unmounted {
		s := client.Summary{
			Of: "cluster", Title: fmt.Sprintf("%s is not mounted on %s", u.Point, shortList(u.Hosts, len(u.Hosts))),
			Affected: "VMs with disks on that storage cannot start there.",
		}
		s.Happened = s.Title + ". The storage server may have been down when " + plain.SingularOrPlural(len(u.Hosts), "that host", "those hosts") + " booted."
		if u.Disks {
			s.Affected += " Haven keeps trying to start them."
		}
		if f.pausesFailover(u) {
			s.Affected += " No heartbeat store works, so failover is paused."
		}
		if len(u.Hosts) == 1 {
			s.Host = u.Hosts[0]
		}
		all = append(all, f.unmountedAdvice(u).applyTo(s))
	}
	return all
}

func (f Facts) pausesFailover(u Unmounted) bool {
	return u.Store && f.hasClusterHold(haven.HoldStorageOutage)
}

func (f Facts) unmountedAdvice(u Unmounted) advice {
	severity := client.SeverityWarning
	if u.Disks || f.pausesFailover(u) {
		severity = client.SeverityCritical
	}
	return advice{
		severity: severity, command: "mount " + plain.ShellQuote(u.Point),
		next: fmt.Sprintf("Check that the storage server is up. If the mount does not follow within a minute, run on %s:",
			plain.SingularOrPlural(len(u.Hosts), string(u.Hosts[0]), "each of those hosts")),
	}
}

// unmountedStore returns the mount point of a store that a host has not mounted.
func (f Facts) unmountedStore(host haven.HostID) (u Unmounted, found bool) {
	for _, u := range f.Unmounted {
		if u.Store && slices.Contains(u.Hosts, host) {
			u.Hosts = []haven.HostID{host}
			return u, true
		}
	}
	return u, false
}
