package vms

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// protectedWithin is how long a master may take to protect a VM after it has read the definition.
const protectedWithin = 30 * time.Second

// candidates are the VMs that a master may have protected without this host's knowledge. A master reads a VM's
// definition before it protects the VM, so the storage lease filters it from then on, even if the host is cut off
// before the next list arrives (P1). The zero value is ready for concurrent use.
type candidates struct {
	mu     sync.Mutex
	readAt map[haven.VMID]time.Time
}

// add records that a master is reading a VM's definition.
func (c *candidates) add(id haven.VMID, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readAt == nil {
		c.readAt = map[haven.VMID]time.Time{}
	}
	c.readAt[id] = now
}

// settle drops the VMs that a master's new list names, or would name by now if they had become protected.
func (c *candidates) settle(protected []haven.VMAssignment, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.readAt, func(id haven.VMID, at time.Time) bool {
		listed := slices.ContainsFunc(protected, func(vm haven.VMAssignment) bool { return vm.VM == id })
		return listed || now.Sub(at) > protectedWithin
	})
}

func (c *candidates) ids() []haven.VMID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.readAt))
}
