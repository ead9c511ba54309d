package takeover

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/vmrestart"
)

// reportWait is how long a hypervisor may take to report. A new master waits that long before it marks a host
// down, and a guest waits that long without a hold.
const reportWait = 15 * time.Second

// has answers whether a host has a guest's libvirt domain.
func (m *Machine) has(id haven.HostID, vm haven.VMID) knowledge.Answer {
	h := m.state.Hosts[id]
	if h == nil || h.ConfirmedOff() {
		return knowledge.Answer{Is: haven.No}
	}
	return recovery.HasCopy(m.state, &m.in.Recovery, m.known(h), h.Boot, &ledger.VM{ID: vm})
}

// known returns what is known about a host. It is built once in each step.
func (m *Machine) known(h *ledger.Host) *knowledge.Host {
	k := m.knownHosts[h.ID]
	if k == nil {
		view := m.in.Hosts[h.ID]
		k = view.Known(h, m.in.Now, m.in.Recovery.DarkAfter)
		m.knownHosts[h.ID] = k
	}
	return k
}

// unconfirmed returns another host of the manager that has not confirmed that it lacks a guest, or "".
func (m *Machine) unconfirmed(vm haven.VMID, dead haven.HostID) haven.HostID {
	for _, id := range m.state.HostsThatMayHaveVMs() {
		if id != dead && m.in.Config.PlatformName(id) != "" && m.has(id, vm).Is == haven.Unknown {
			return id
		}
	}
	return ""
}

// unconfirmedHold says which host a guest waits for, and what ends the wait.
func unconfirmedHold(g guest, host haven.HostID) string {
	return fmt.Sprintf("%[1]s has not confirmed that it does not run %[2]s; start havend and libvirtd there, or power %[1]s off and confirm that", host, g.Name)
}

// presentElsewhere returns another host that has a guest's domain, or "". The manager's record can
// be wrong, after a migration that the failure cut short for example (P1).
func (m *Machine) presentElsewhere(vm haven.VMID, dead haven.HostID) haven.HostID {
	for _, id := range slices.Sorted(maps.Keys(m.in.Hosts)) {
		if id != dead && m.has(id, vm).Suggested() {
			return id
		}
	}
	return ""
}

// lastSeenOn is like presentElsewhere, but remembers its result. It keeps returning a host that had the guest
// until that host reports that the guest is gone, or is confirmed off (P5).
func (m *Machine) lastSeenOn(g guest) haven.HostID {
	if other := m.presentElsewhere(g.VM, g.host.ID); other != "" || m.has(g.tr.seenOn, g.VM).Is == haven.No {
		g.tr.seenOn = other
	}
	return g.tr.seenOn
}

// awaitsReports reports whether this master is new, and lacks the report of a host that may have guests.
func (m *Machine) awaitsReports() bool {
	if m.in.Now.Sub(m.began) >= reportWait {
		return false
	}
	for id, h := range m.state.Hosts {
		unheard := !m.known(h).Connected && !m.known(h).HasReported()
		if unheard && m.in.Config.PlatformName(id) != "" && !h.ConfirmedOff() {
			return true
		}
	}
	return false
}

// anyElsewhere reports whether one of the guests is on another host, or may be.
func (m *Machine) anyElsewhere(guests []vmrestart.Guest, dead haven.HostID) bool {
	return slices.ContainsFunc(guests, func(g vmrestart.Guest) bool {
		return m.presentElsewhere(g.VM, dead) != "" || m.unconfirmed(g.VM, dead) != ""
	})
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
