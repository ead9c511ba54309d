package takeover

import (
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// presentElsewhere returns another host that reports a guest's domain as present, or "". The
// manager's record can be wrong, after a migration that the failure cut short for example (P1).
func (m *Machine) presentElsewhere(vm haven.VMID, dead haven.HostID) haven.HostID {
	for _, id := range slices.Sorted(maps.Keys(m.in.Hosts)) {
		if view := m.in.Hosts[id]; id != dead && view.Connected && view.Inventory.Has(vm) == haven.Yes {
			return id
		}
	}
	return ""
}

// mistakenFor returns the living host that has all running guests of a listing, or "". The name
// then belongs to that host, and marking it down would start its guests a second time.
func (m *Machine) mistakenFor(guests []vmrestart.Guest, dead haven.HostID) (other haven.HostID) {
	for _, g := range guests {
		if g.Stopped {
			continue
		}
		at := m.presentElsewhere(g.VM, dead)
		if at == "" || other != "" && at != other {
			return ""
		}
		other = at
	}
	return other
}
