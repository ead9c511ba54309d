package takeover

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// reportWait is how long a new master waits for the first report of each hypervisor.
const reportWait = 15 * time.Second

// has reports whether a host has a guest's libvirt domain. If the host does not report, its heartbeat or its last
// report can give the answer Yes, but never No.
func (m *Machine) has(id haven.HostID, vm haven.VMID) haven.Tri {
	h, view := m.hosts[id], m.in.Hosts[id]
	switch {
	case h == nil || h.ConfirmedOff():
		return haven.No
	case view.Connected:
		return view.Inventory.Has(vm)
	case view.Heartbeat.Boot == h.Boot && slices.Contains(view.Heartbeat.VMs, vm), view.Inventory.Boot == h.Boot && view.Inventory.Has(vm) == haven.Yes:
		return haven.Yes
	}
	return haven.Unknown
}

// presentElsewhere returns another host that has a guest's domain, or "". The manager's record can
// be wrong, after a migration that the failure cut short for example (P1).
func (m *Machine) presentElsewhere(vm haven.VMID, dead haven.HostID) haven.HostID {
	for _, id := range slices.Sorted(maps.Keys(m.in.Hosts)) {
		if id != dead && m.has(id, vm) == haven.Yes {
			return id
		}
	}
	return ""
}

// lastSeenOn is like presentElsewhere, but remembers its result. It keeps returning a host that had the guest
// until that host reports that the guest is gone, or is confirmed off (P5).
func (m *Machine) lastSeenOn(g guest) haven.HostID {
	if other := m.presentElsewhere(g.VM, g.host.ID); other != "" || m.has(g.tr.seenOn, g.VM) == haven.No {
		g.tr.seenOn = other
	}
	return g.tr.seenOn
}

// awaitsReports reports whether this master is new, and lacks the report of a host that may have guests.
func (m *Machine) awaitsReports() bool {
	if m.in.Now.Sub(m.began) >= reportWait {
		return false
	}
	for id, h := range m.hosts {
		if view := m.in.Hosts[id]; m.in.Config.PlatformName(id) != "" && !h.ConfirmedOff() && !view.Connected && view.LastReportAt.IsZero() {
			return true
		}
	}
	return false
}

func (m *Machine) anyElsewhere(guests []vmrestart.Guest, dead haven.HostID) bool {
	return slices.ContainsFunc(guests, func(g vmrestart.Guest) bool { return m.presentElsewhere(g.VM, dead) != "" })
}

// mistakenFor detects a wrong platform_name. guests are those that the manager lists under the dead host's name.
// If most of the running ones are on one other host, the name belongs to that host, which is returned. Marking
// that name down would start its guests a second time. Otherwise the result is "".
func (m *Machine) mistakenFor(guests []vmrestart.Guest, dead haven.HostID) haven.HostID {
	running, on := 0, map[haven.HostID]int{}
	for _, g := range guests {
		if !g.Stopped && !g.Moving {
			running++
			on[m.presentElsewhere(g.VM, dead)]++
		}
	}
	for other, n := range on {
		if 2*n > running {
			return other
		}
	}
	return ""
}
