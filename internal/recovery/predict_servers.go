package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// A hypervisor may itself serve a store, or the storage with the VMs' disks. That storage passes its tests, but is
// lost when the host fails. This file adds such losses to predictions.

// Serves says which storage other hosts get from a host, as a clause. It is empty if there is none.
func Serves(served haven.ServedStorage) string {
	var parts []string
	if len(served.Paths) > 0 {
		parts = append(parts, "the VMs' storage at "+SomeNames(served.Paths))
	}
	if len(served.Stores) > 0 {
		parts = append(parts, plain.SingularOrPlural(len(served.Stores), "store ", "stores ")+SomeNames(served.Stores))
	}
	if len(parts) == 0 {
		return ""
	}
	return "it serves " + plain.Join(parts) + " to the other hosts"
}

// Served returns the storage that other hosts get from a host.
func (p *Predictor) Served(host haven.HostID) haven.ServedStorage { return p.f.Served[host] }

func (f *failure) serverObstacle(host haven.HostID, reason string) Obstacle {
	o := obstacle(host, reason, Serves(f.f.Served[host]))
	o.Fault = FaultServer
	return o
}

// failedServerOf returns the failed host that serves a store, or "".
func (f *failure) failedServerOf(store string) haven.HostID {
	for _, id := range f.failed {
		if slices.Contains(f.f.Served[id].Stores, store) {
			return id
		}
	}
	return ""
}

// addLostDisks adds an obstacle to each of the host's VMs whose disks a failed host serves.
func (f *failure) addLostDisks(p *Prediction) {
	for _, id := range f.failed {
		served := f.f.Served[id]
		if len(served.Paths) == 0 {
			continue
		}
		if p.awaited == nil {
			p.awaited = map[haven.VMID]Obstacles{}
		}
		o, affected := f.serverObstacle(id, haven.HoldNoHost), false
		for _, vm := range f.vms[f.h.ID] {
			if hasDiskOn(vm, served) {
				p.awaited[vm.ID] = append(p.awaited[vm.ID], o)
				affected = true
			}
		}
		if affected {
			p.Obstacles = append(p.Obstacles, o)
		}
	}
}

// hasDiskOn reports whether the path of one of a VM's disks is on the served storage. It misses a symbolic link that
// leads there, so the readiness check does not rely on it.
func hasDiskOn(vm *ledger.VM, served haven.ServedStorage) (found bool) {
	EachDisk(vm, func(disk string, _ bool) { found = found || served.Holds(disk) })
	// Network disks and the volumes of a pool have no path.
	isServed := func(disk haven.WritableDisk) bool { return served.Holds(disk.Name) }
	isServedVolume := func(need haven.Need) bool { return need.HoldsData() && !need.Optional() && served.Holds(need.Name) }
	needs := vm.Facts.Needs
	hasServedImage := slices.ContainsFunc(needs.Writes, isServed) || slices.ContainsFunc(needs.Backing, isServed)
	return found || hasServedImage || slices.ContainsFunc(needs.Host, isServedVolume)
}
