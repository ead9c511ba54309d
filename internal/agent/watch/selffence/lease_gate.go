package selffence

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/daemon/lease"
)

// Gate is the kernel's side of the storage lease: the filters that obey the deadline in a [lease.State]. One
// goroutine calls it. No method waits for NFS or for libvirt, because both hang while the gate is closed.
type Gate interface {
	// Find returns the state that an earlier process of this boot has left, or nil. It attaches nothing.
	Find() (*lease.State, error)
	// Enforce attaches or repairs the filters: for every port that an NFS mount uses, and on the taps of those of the
	// given VMs that run here. An error says why this host cannot have a lease, in a clause that calls the host "it".
	// The state may be nil then.
	Enforce(ctx context.Context, protected []haven.VMID) (*lease.State, error)
	// Remove detaches all filters, and drops the state. No lease may be in force.
	Remove() error
}
