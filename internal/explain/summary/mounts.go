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

// fault returns a clause that says what is wrong with the mount.
func (u Unmounted) fault() string {
	if u.Stale {
		return u.Point + " has stale file handles"
	}
	return u.Point + " is not mounted"
}

func (u Unmounted) title() string { return u.fault() + " on " + shortList(u.Hosts, len(u.Hosts)) }

// keepsDown reports whether the missing mount explains the hold of a VM that last ran on the given host.
func (u Unmounted) keepsDown(host haven.HostID, hold string) bool {
	return u.Disks && slices.Contains(u.Hosts, host) && (hold == haven.HoldStartFailed || hold == haven.HoldNoHost)
}

// mountThatKeepsDown returns the missing mount that explains the hold of a VM, if there is one.
func (f Facts) mountThatKeepsDown(name string) (Unmounted, bool) {
	for _, u := range f.Unmounted {
		if f.anyVM(func(vm ProtectedVM) bool { return vm.Name == name && u.keepsDown(vm.Host, vm.Hold) }) {
			return u, true
		}
	}
	return Unmounted{}, false
}

// waitForMounts reports whether missing mounts explain all VMs with a hold.
func (f Facts) waitForMounts(h client.Held) bool {
	return h.Count == len(h.VMs) && !slices.ContainsFunc(h.VMs, func(name string) bool {
		_, unmounted := f.mountThatKeepsDown(name)
		return !unmounted
	})
}

// unmountedSummaries returns one summary for each missing or stale mount, with advice on how to mount it.
func (f Facts) unmountedSummaries() (all []client.Summary) {
	for _, u := range f.Unmounted {
		all = append(all, f.ofMount(u))
	}
	return all
}

func (f Facts) ofMount(u Unmounted) client.Summary {
	s := client.Summary{
		Of: "cluster", Subject: client.TopicMount.Of(u.Point), Title: u.title(), Affected: "VMs with disks on that storage cannot start there.",
		VMsDown: f.anyVM(func(vm ProtectedVM) bool { return u.keepsDown(vm.Host, vm.Hold) }),
	}
	if u.Stale {
		s.Happened = s.Title + ". Its server has stopped exporting it, or has exported it again with other handles."
		s.Affected += " Those that are running get I/O errors, and after a new mount need 'haven vm shutdown --force VM' and 'haven vm start VM'."
	} else {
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
