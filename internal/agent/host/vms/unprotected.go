package vms

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// shutdownRepeat is how often a guest is asked again to shut down.
const shutdownRepeat = 2 * time.Second

// ProtectedIDs returns the VMs that the master last reported as protected here, and those that it may have protected
// since.
func (df *Definitions) ProtectedIDs() []haven.VMID {
	ids := df.candidates.ids() // Read first, because a VM leaves them once the list has it.
	if protected := df.protectedVMs(); protected != nil {
		for _, vm := range *protected {
			ids = append(ids, vm.VM)
		}
	}
	return ids
}

// noteCandidate records that a master may be about to protect a VM.
func (df *Definitions) noteCandidate(ctx context.Context, id haven.VMID) {
	if err := df.candidates.add(id, time.Now()); err != nil && df.d.Config.Current().Fencing.Lease {
		df.d.Throttle.Warn(ctx, df.d.Log, "candidates", "cannot record a new VM for the storage lease of the next agent process", "error", err)
	}
}

// ShutDownOthers asks the guests of all VMs but the given ones to shut down. It returns when they are off, or when
// ctx ends.
func (df *Definitions) ShutDownOthers(ctx context.Context, except []haven.VMID) {
	for {
		running, _ := df.d.Inventory.Running()
		running = slices.DeleteFunc(running, func(id haven.VMID) bool { return slices.Contains(except, id) })
		if len(running) == 0 {
			return
		}
		var requests sync.WaitGroup
		for _, id := range running {
			requests.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, StopTimeout)
				defer cancel()
				if err := df.d.Stopper.Stop(ctx, id, true); err != nil {
					df.d.Throttle.Warn(ctx, df.d.Log, "shut-down/"+string(id), "cannot ask a VM to shut down", "vm", df.d.Inventory.Name(id), "error", err)
				}
			})
		}
		requests.Wait()
		if !sleep.For(ctx, shutdownRepeat) {
			return
		}
	}
}
