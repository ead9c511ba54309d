package takeover

import (
	"cmp"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// lastReported returns the domain names of the guests that a failed host last ran. Only CloudStack
// needs them: it forgets the host of a VM that it migrates or stops.
func (m *Machine) lastReported(h *ledger.Host, in *ledger.Incident) map[haven.VMID]string {
	if m.cfg().Type != haven.ManagerCloudStack {
		return nil
	}
	domains, inv := map[haven.VMID]string{}, m.in.Hosts[h.ID].LastInventory()
	for _, g := range h.Guests {
		domains[g.VM] = ""
	}
	for _, info := range inv.VMs {
		if inv.Boot != in.Boot {
			delete(domains, info.ID)
		} else if info.Manager == haven.ManagerCloudStack && info.State.Present() {
			domains[info.ID] = clip(info.Name)
		}
	}
	return domains
}

// toLookUp returns the guests to look up by ID: those from lastReported that the takeover has not recorded yet, or
// has recorded as migrating.
func (m *Machine) toLookUp(s *ledger.State, h *ledger.Host, in *ledger.Incident) []haven.VMID {
	domains := m.lastReported(h, in)
	for i := 0; s.TakingOver(in) && i < len(h.Takeover().Guests); i++ {
		if g := &h.Takeover().Guests[i]; g.State != "Migrating" {
			delete(domains, g.VM)
		}
	}
	return slices.Sorted(maps.Keys(domains))
}

// unsettled returns the guests that have left a host and are neither running nor stopped. A start
// that CloudStack has begun may still fail.
func unsettled(departed []vmrestart.Guest) []vmrestart.Guest {
	return slices.DeleteFunc(slices.Clone(departed), func(g vmrestart.Guest) bool { return g.Stopped || g.State == "Running" })
}

// unlisted returns a record for each guest that a failed host last ran, but that is neither in listed nor present
// on another host. If the host was confirmed off late, CloudStack may have stopped such a guest already. But its
// owner may have stopped it on purpose, so Haven only reports the guest and does not start it.
func (m *Machine) unlisted(h *ledger.Host, in *ledger.Incident, listed []ledger.ManagedGuest, departed []vmrestart.Guest) (lost []ledger.ManagedGuest) {
	domains := m.lastReported(h, in)
	for i := range listed {
		delete(domains, listed[i].VM)
	}
	for _, vm := range slices.Sorted(maps.Keys(domains)) {
		if m.presentElsewhere(vm, h.ID) != "" {
			continue
		}
		g := ledger.ManagedGuest{
			ID: string(vm), VM: vm, Name: cmp.Or(domains[vm], string(vm)), Domain: domains[vm], Result: ledger.GuestAbandoned,
			Detail: "it ran on the host, but CloudStack no longer lists it there, and may have stopped it",
		}
		if i := slices.IndexFunc(departed, func(d vmrestart.Guest) bool { return d.VM == vm }); i >= 0 {
			g.Name, g.Detail = cmp.Or(clip(departed[i].Name), g.Name), "CloudStack has it running on another host, but no host reports it"
			if departed[i].Stopped {
				g.Detail = "CloudStack or its owner has stopped it since the host's last report"
			}
		}
		lost = append(lost, g)
	}
	return lost
}
