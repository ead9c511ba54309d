package takeover

import (
	"cmp"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// unlisted returns the guests that a failed host last ran, and that are neither listed nor running.
// CloudStack forgets the host of a VM that it stops, which it may do before a late proof. Its owner
// may have stopped the VM as well, so Haven only reports it.
func (m *Machine) unlisted(h *ledger.Host, in *ledger.Incident, listed []ledger.ManagedGuest) (lost []ledger.ManagedGuest) {
	if m.cfg().Type != haven.ManagerCloudStack {
		return nil
	}
	domains, inv := map[haven.VMID]string{}, m.in.Hosts[h.ID].Inventory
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
	for i := range listed {
		delete(domains, listed[i].VM)
	}
	for _, vm := range slices.Sorted(maps.Keys(domains)) {
		if m.presentElsewhere(vm, h.ID) == "" {
			lost = append(lost, ledger.ManagedGuest{
				ID: string(vm), VM: vm, Name: cmp.Or(domains[vm], string(vm)), Domain: domains[vm], Result: ledger.GuestAbandoned,
				Detail: "it ran on the host, but CloudStack no longer lists it there, and may have stopped it",
			})
		}
	}
	return lost
}
