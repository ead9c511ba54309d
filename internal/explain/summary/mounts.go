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
	// Stale is set if the hosts have a mount there, but the server no longer accepts its file handles. Disks then
	// covers running VMs too.
	Stale bool
}

// unmountedSummaries returns one summary for each missing or stale mount, with advice on how to mount it.
func (f Facts) unmountedSummaries() (all []client.Summary) {
	for _, u := range f.Unmounted {
		all = append(all, f.ofMount(u))
	}
	return all
}

func (f Facts) ofMount(u Unmounted) client.Summary {
	s := client.Summary{Of: "cluster", Affected: "VMs with disks on that storage cannot start there."}
	hosts := shortList(u.Hosts, len(u.Hosts))
	if u.Stale {
		s.Title = fmt.Sprintf("%s has stale file handles on %s", u.Point, hosts)
		s.Happened = s.Title + ". Its server has stopped exporting it, or has exported it again with other handles."
		s.Affected += " Those that are running get I/O errors, and after a new mount need 'haven vm shutdown --force VM' and 'haven vm start VM'."
	} else {
		s.Title = fmt.Sprintf("%s is not mounted on %s", u.Point, hosts)
		s.Happened = s.Title + ". The storage server may have been down when " + plain.SingularOrPlural(len(u.Hosts), "that host", "those hosts") + " booted."
		if u.Disks {
			s.Affected += " Haven keeps trying to start them."
		}
	}
	if f.pausesFailover(u) {
		s.Affected += " No heartbeat store works, so failover is paused."
	}
	if len(u.Hosts) == 1 {
		s.Host = u.Hosts[0]
	}
	return f.unmountedAdvice(u).applyTo(s)
}

func (f Facts) pausesFailover(u Unmounted) bool {
	return u.Store && f.hasClusterHold(haven.HoldStorageOutage)
}

func (f Facts) unmountedAdvice(u Unmounted) advice {
	severity := client.SeverityWarning
	if u.Disks || f.pausesFailover(u) {
		severity = client.SeverityCritical
	}
	where := plain.SingularOrPlural(len(u.Hosts), string(u.Hosts[0]), "each of those hosts")
	if u.Stale {
		return advice{
			severity: severity, command: plain.MountAgain(u.Point),
			next: fmt.Sprintf("Check that the server exports it. If the handles stay stale, mount it again on %s:", where),
		}
	}
	return advice{
		severity: severity, command: "mount " + plain.ShellQuote(u.Point),
		next: fmt.Sprintf("Check that the storage server is up. If the mount does not follow within a minute, run on %s:", where),
	}
}

// unmountedStore returns the mount point of a store that a host has not mounted, or whose mount is stale.
func (f Facts) unmountedStore(host haven.HostID) (u Unmounted, found bool) {
	for _, u := range f.Unmounted {
		if u.Store && slices.Contains(u.Hosts, host) {
			u.Hosts = []haven.HostID{host}
			return u, true
		}
	}
	return u, false
}
