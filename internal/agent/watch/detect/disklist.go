package detect

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// listDisks lists the writable disks of the VMs that the ledger assigns to a host. A VM that another host
// also reports is listed as impossible to check. partial is true if the list was cut off at
// diskwatch.MaxDisks. Parsing the VMs' definitions is slow, so the detection loop must not call this
// directly.
func (dp *DiskProbe) listDisks(host haven.HostID, c vmOwnership) (disks []peer.WatchedDisk, partial bool) {
	vms, elsewhere := c.owned[host], c.elsewhere
	listed := map[haven.VMID]bool{}
	add := func(d peer.WatchedDisk) {
		if len(disks) < diskwatch.MaxDisks {
			disks = append(disks, d)
		} else {
			partial = true
		}
	}
	for _, vm := range vms {
		listed[vm.id] = true
		if at := elsewhere[vm.id]; at != "" {
			add(peer.WatchedDisk{VM: vm.id, Blind: "it is on " + string(at)})
			continue
		}
		for _, d := range dp.evidence.writableDisks(dp.d.Disks, vm) {
			add(peer.WatchedDisk(d))
		}
	}
	// VMs in the host's last report that the ledger does not list also write, to unknown disks. A master that has no
	// report, as after the failure of its predecessor, knows the recorded ones.
	others := c.recorded[host]
	if rep := dp.d.Evidence.ReportOf(host); rep != nil {
		others = nil
		for _, info := range rep.LastInventory.VMs {
			if info.State.Present() {
				others = append(others, info.ID)
			}
		}
	}
	for _, id := range others {
		if !listed[id] && elsewhere[id] == "" {
			add(peer.WatchedDisk{VM: id, Blind: "it runs there, but is not protected or is assigned to another host"})
		}
	}
	slices.SortStableFunc(disks, func(x, y peer.WatchedDisk) int { return cmp.Compare(x.VM, y.VM) })
	return disks, partial
}

// UnobservableHosts returns the hosts for which a disk check could never conclude that all disks are idle, each with
// the reason.
func (dp *DiskProbe) UnobservableHosts(hosts []haven.HostID) map[haven.HostID]string {
	all, c := map[haven.HostID]string{}, dp.collectOwnership(hosts...)
	for _, id := range hosts {
		disks, partial := dp.listDisks(id, c)
		disks = slices.DeleteFunc(disks, func(d peer.WatchedDisk) bool { return d.Layer })
		switch i := slices.IndexFunc(disks, func(d peer.WatchedDisk) bool { return d.Blind != "" }); {
		case i >= 0:
			all[id] = fmt.Sprintf("VM %s: %s", disks[i].VM, disks[i].Blind)
		case len(disks) == 0:
			all[id] = "its VMs have no writable disks"
		case partial:
			all[id] = fmt.Sprintf("its VMs have more than %d disks", diskwatch.MaxDisks)
		}
	}
	return all
}

// ownedVM is a VM as the ledger has it.
type ownedVM struct {
	id         haven.VMID
	definition ledger.Definition
	// disks is not nil for a cloud manager's guest, of which the ledger has no definition.
	disks []diskwatch.Disk
}

// guestVM converts a cloud manager's guest to an ownedVM.
func guestVM(g ledger.Guest) ownedVM {
	vm := ownedVM{id: g.VM, disks: []diskwatch.Disk{}}
	for _, d := range g.Disks {
		vm.disks = append(vm.disks, diskwatch.Disk{VM: g.VM, Path: d.Path, Layer: d.Layer, Blind: d.Blind})
	}
	return vm
}

// vmOwnership holds the VMs that some hosts may run according to the ledger, and any other host that
// reports having one of them. Writes of such a VM are no sign of life of its owner.
type vmOwnership struct {
	owned     map[haven.HostID][]ownedVM
	elsewhere map[haven.VMID]haven.HostID
	// recorded has the unprotected VMs that were last known to run on each host.
	recorded map[haven.HostID][]haven.VMID
}

// collectOwnership scans all VMs once, for any number of hosts. It skips VMs that their user stopped, since
// those write nothing.
func (dp *DiskProbe) collectOwnership(hosts ...haven.HostID) vmOwnership {
	c := vmOwnership{owned: map[haven.HostID][]ownedVM{}, elsewhere: map[haven.VMID]haven.HostID{}, recorded: map[haven.HostID][]haven.VMID{}}
	owners := map[haven.VMID]haven.HostID{}
	for _, id := range hosts {
		c.owned[id] = nil
	}
	dp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, vm := range s.VMs {
			if vms, asked := c.owned[vm.Owner]; asked && (vm.Phase == ledger.PhaseOrdered || (vm.Phase == ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning)) {
				c.owned[vm.Owner], owners[id] = append(vms, ownedVM{id: id, definition: vm.Definition}), vm.Owner
			}
		}
		for id, vm := range s.Recorded {
			if _, asked := c.owned[vm.Owner]; asked && vm.Desired == ledger.DesiredRunning && s.IsLiveBoot(vm.Owner, vm.OwnerBoot) {
				c.recorded[vm.Owner] = append(c.recorded[vm.Owner], id)
			}
		}
		for _, id := range hosts {
			if h := s.Hosts[id]; h != nil {
				for _, g := range h.Guests {
					if owners[g.VM] != id {
						c.owned[id], owners[g.VM] = append(c.owned[id], guestVM(g)), id
					}
				}
			}
		}
	})
	for _, vms := range c.owned {
		slices.SortFunc(vms, func(x, y ownedVM) int { return cmp.Compare(x.id, y.id) })
	}
	for _, id := range dp.d.Evidence.Connected(time.Now().Add(-2 * dp.d.Config.Current().Detection.SuspectAfter)) {
		rep := dp.d.Evidence.ReportOf(id)
		if rep == nil {
			continue
		}
		for _, vm := range rep.LastInventory.VMs {
			if owner, asked := owners[vm.ID]; asked && owner != id && rep.LastInventory.Has(vm.ID) == haven.Yes {
				c.elsewhere[vm.ID] = id
			}
		}
	}
	return c
}

// maxLists bounds the cache of disk lists.
const maxLists = ledger.MaxVMs

// writableDisks returns the disks that a VM writes to. If its definition is unreadable, the VM is marked as
// not observable (P5).
func (e *diskEvidence) writableDisks(d Disks, vm ownedVM) []diskwatch.Disk {
	if vm.disks != nil {
		return vm.disks
	}
	e.mu.Lock()
	list, known := e.lists[vm.definition.SHA]
	e.mu.Unlock()
	if known {
		return list
	}
	xml, err := vm.definition.Unpack()
	if err == nil {
		list, err = d.Written(xml)
	}
	if err != nil {
		list = []diskwatch.Disk{{VM: vm.id, Blind: "its definition cannot be read: " + err.Error()}}
	}
	for i := range list {
		list[i].VM = vm.id
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.lists) >= maxLists {
		clear(e.lists)
	}
	e.lists[vm.definition.SHA] = list
	return list
}
