package selffence

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/daemon/lease"
)

// GatedVMs are the VMs that decide which taps need a filter.
type GatedVMs struct {
	// Protected are the protected VMs that may run here.
	Protected []haven.VMID
	// Running are the VMs that the agent knows to run here, protected or not. One that has just started may be missing.
	Running []haven.VMID
}

// Gate is the kernel's side of the storage lease: the filters that obey the deadline in a [lease.State]. Except for
// Missed, one goroutine calls it. No method waits for NFS or for libvirt, because both hang while the gate is closed.
type Gate interface {
	// Find returns the state that an earlier process of this boot has left, or nil. It attaches nothing.
	Find() (*lease.State, error)
	// Enforce attaches or repairs the filters: for every port that an NFS mount uses, and on the taps of the protected
	// VMs that run here. An error says why this host cannot have a lease, in a clause that calls the host "it".
	// The state may be nil then.
	Enforce(ctx context.Context, vms GatedVMs) (*lease.State, error)
	// Missed returns an error if something may need a filter that the last finished call of Enforce has not given it.
	// It does not block, and may be called while Enforce runs.
	Missed(vms GatedVMs) error
	// Remove detaches all filters, and drops the state. No lease may be in force.
	Remove() error
}
