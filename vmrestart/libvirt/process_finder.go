package libvirt

import (
	"context"
	"maps"

	"github.com/haven-ha/haven"
)

// ProcessFinder finds the processes of VMs without asking libvirt.
type ProcessFinder struct{ procs *scanner }

// NewProcessFinder returns a ProcessFinder that reads the process table at root, normally /proc.
func NewProcessFinder(root string) *ProcessFinder { return &ProcessFinder{procs: newScanner(root)} }

// Find returns the VM of each VM process, by PID. It returns when ctx ends, even if a process hangs in its storage.
// With an error, the result may be incomplete.
func (f *ProcessFinder) Find(ctx context.Context) (map[int]haven.VMID, error) {
	_, incomplete := f.procs.scan(ctx)
	found := make(chan map[int]haven.VMID, 1)
	if _, err := f.procs.runExclusive(ctx, func() ([]haven.VMID, error) {
		found <- maps.Clone(f.procs.last.vms)
		return nil, nil
	}); err != nil {
		return nil, err
	}
	return <-found, incomplete
}
