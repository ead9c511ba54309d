package vms

import (
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// protectedWithin is how long a master may take to protect a VM after it has read the definition.
const protectedWithin = 30 * time.Second

// candidates are the VMs that a master may have protected without this host's knowledge. A master reads a VM's
// definition before it protects the VM, so the storage lease filters it from then on, even if the host is cut off
// before the next list arrives (P1). The zero value is ready for concurrent use.
type candidates struct {
	mu     sync.Mutex
	recent map[haven.VMID]candidate
	// file, if set, passes the recent VMs on to the next agent of this boot. It is on a tmpfs.
	file string
}

type candidate struct {
	readAt time.Time
	// listed is set once a master's list has named the VM. That list is only in memory, so the VM stays in the file
	// until the start guard has had time to save its own.
	listed bool
}

// load takes over the VMs that an earlier agent has left in a file, and keeps that file up to date from now on.
func (c *candidates) load(file string, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.file, c.recent = file, map[haven.VMID]candidate{}
	text, _ := os.ReadFile(file) // The first agent of a boot finds none.
	for id := range strings.FieldsSeq(string(text)) {
		c.recent[haven.VMID(id)] = candidate{readAt: now}
	}
}

// add records that a master is reading a VM's definition. After an error, only this agent knows that.
func (c *candidates) add(id haven.VMID, now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.recent == nil {
		c.recent = map[haven.VMID]candidate{}
	}
	c.recent[id] = candidate{readAt: now}
	return c.save()
}

// settle drops the VMs that a master's new list names, or would name by now if they had become protected.
func (c *candidates) settle(protected []haven.VMAssignment, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.recent)
	maps.DeleteFunc(c.recent, func(_ haven.VMID, vm candidate) bool { return now.Sub(vm.readAt) > protectedWithin })
	for _, assigned := range protected {
		if vm, isRecent := c.recent[assigned.VM]; isRecent {
			vm.listed = true
			c.recent[assigned.VM] = vm
		}
	}
	if len(c.recent) < before {
		_ = c.save() // A VM too many in the file is filtered only until the next agent has settled it.
	}
}

// save needs c.mu.
func (c *candidates) save() error {
	if c.file == "" {
		return nil
	}
	var text []byte
	for id := range c.recent {
		text = append(text, id+"\n"...)
	}
	return atomicfile.Write(c.file, text)
}

func (c *candidates) ids() (ids []haven.VMID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, vm := range c.recent {
		if !vm.listed {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
