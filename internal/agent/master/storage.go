package master

import (
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/readiness"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// writesCache holds what each definition writes to, by its digest. Readiness asks about every VM
// every few seconds.
type writesCache struct {
	mu     sync.Mutex
	parsed map[string]libvirt.Writes
}

func (c *writesCache) targets(vm *ledger.VM) []haven.WriteTarget {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, known := c.parsed[vm.Definition.SHA]
	if !known {
		xml, _ := vm.Definition.Unpack() // What is damaged cannot be parsed either.
		if c.parsed == nil || len(c.parsed) >= ledger.MaxVMs {
			c.parsed = map[string]libvirt.Writes{}
		}
		w = libvirt.ParseWrites(xml)
		c.parsed[vm.Definition.SHA] = w
	}
	return w.Targets(vm.Facts.Needs)
}

// storageDevices describes the fencing.storage of all hosts for the recovery machine.
func (rn *Reconciler) storageDevices() map[haven.HostID][]recovery.StorageDevice {
	all := map[haven.HostID][]recovery.StorageDevice{}
	for _, id := range rn.d.Hosts.All() {
		for _, dev := range rn.d.Power.Storage(id) {
			all[id] = append(all[id], recovery.StorageDevice{Name: dev.Name, Target: dev.Target(), Covers: dev.Covers(), Timeout: dev.SessionLimit()})
		}
	}
	return all
}

// storageCut returns the readiness facts about a host's fencing.storage; nil if it has none.
func (pl *Planner) storageCut(s *ledger.State, id haven.HostID, o *recovery.CutOutlook, now time.Time) *readiness.StorageCut {
	if o == nil {
		return nil
	}
	cut := &readiness.StorageCut{AwaitsUpgrade: s.Level < ledger.CutLevel, Hold: o.Hold}
	for _, name := range o.Uncovered {
		cut.Uncovered = append(cut.Uncovered, readiness.VM{Name: name})
	}
	for _, t := range pl.d.Power.ViewDevices(id, s.Hosts[id].Power, now) {
		if t.Storage && (len(o.Needed) == 0 || slices.Contains(o.Needed, t.Device)) {
			cut.Devices = append(cut.Devices, readiness.Device{
				Name: t.Device, Tested: !t.Tested.IsZero(), Failure: fencing.Failure(t.Failed), Trusted: t.Trusted, Why: t.Why,
			})
		}
	}
	return cut
}
