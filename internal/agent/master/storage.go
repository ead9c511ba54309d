package master

import (
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// writesCache caches the storage that each VM definition writes to, by the definition's digest. It saves
// parsing the XML for the readiness check, which visits every VM every few seconds.
type writesCache struct {
	mu     sync.Mutex
	parsed map[string]vmneeds.Writes
}

func (c *writesCache) targets(vm *ledger.VM) []haven.WriteTarget {
	return c.of(vm).Targets(vm.Facts.Needs)
}

func (c *writesCache) lacksTap(vm *ledger.VM) bool { return c.of(vm).HasInterfaceWithoutTap() }

func (c *writesCache) of(vm *ledger.VM) vmneeds.Writes {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, known := c.parsed[vm.Definition.SHA]
	if !known {
		xml, _ := vm.Definition.Unpack() // A damaged definition also fails to parse.
		if c.parsed == nil {
			c.parsed = map[string]vmneeds.Writes{}
		}
		w = vmneeds.ParseWrites(xml)
		c.parsed[vm.Definition.SHA] = w
	}
	return w
}

// prune drops the definitions that the ledger no longer has, once they are the majority.
func (c *writesCache) prune(s *ledger.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.parsed) <= 2*len(s.VMs) {
		return
	}
	current := map[string]vmneeds.Writes{}
	for _, vm := range s.VMs {
		if w, known := c.parsed[vm.Definition.SHA]; known {
			current[vm.Definition.SHA] = w
		}
	}
	c.parsed = current
}

// storageDevices describes the fencing.storage of a host for the recovery machine.
func (rn *Reconciler) storageDevices(id haven.HostID) (all []recovery.StorageDevice) {
	for _, dev := range rn.d.Power.Storage(id) {
		all = append(all, recovery.StorageDevice{
			Name: dev.Name, Target: dev.Target(), Covers: dev.Covers(), Timeout: dev.SessionLimit(), OnAtBoot: dev.OnAtBoot,
		})
	}
	return all
}
