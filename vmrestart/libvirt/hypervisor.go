package libvirt

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// Hypervisor adapts a Client to the interfaces of the agent and of [vmrestart.Executor].
type Hypervisor struct {
	*Client
	// AsideDir is where SetAside saves what it removes from libvirt.
	AsideDir string
}

var _ vmrestart.Hypervisor = Hypervisor{}

// Start is StartAdapted without drives to empty and without the notes.
func (h Hypervisor) Start(ctx context.Context, id haven.VMID, xml []byte) (vmrestart.Outcome, error) {
	outcome, _, err := h.StartAdapted(ctx, id, xml, Adaptation{})
	return outcome, err
}

// StartAdapted stores the [Persistent] definition and starts the VM. If a drive must be emptied, or
// something host-specific does not fit this host (a port, listen address, tap name, vsock CID, or CPU
// or NUMA pinning), it runs an adapted copy for this boot and returns one note for each change.
//
// It reports a failure only if no start was attempted, or the VM is confirmed gone afterwards. A VM
// that already runs counts as started. Unless a.Resume is set, a managed-save image is set aside,
// because the VM may have run elsewhere since it was saved.
func (h Hypervisor) StartAdapted(ctx context.Context, id haven.VMID, xml []byte, a Adaptation) (outcome vmrestart.Outcome, notes []string, err error) {
	notes, err = h.startWith(ctx, id, xml, StartOptions{AsideDir: h.AsideDir, Replaces: a.Replaces, Resume: a.Resume}, &a)
	outcome, err = h.outcome(ctx, id, err)
	return outcome, notes, err
}

// outcome turns the error of a start into its outcome.
func (h Hypervisor) outcome(ctx context.Context, id haven.VMID, err error) (vmrestart.Outcome, error) {
	switch {
	case err == nil, errors.Is(err, ErrAlreadyRunning):
		return vmrestart.Started, nil
	case errors.Is(err, ErrOutcomeUnknown):
		return vmrestart.Unclear, err
	case errors.Is(err, haven.ErrUnavailable):
		return vmrestart.Failed, err
	}
	if gone, why := h.Gone(ctx, id); gone != haven.Yes {
		return vmrestart.Unclear, errors.Join(err, why)
	}
	switch {
	case errors.Is(err, ErrLocked):
		return vmrestart.Locked, err
	case errors.Is(err, ErrNoMemory):
		return vmrestart.Full, err
	}
	return vmrestart.Failed, err
}

// Disks lists the host paths of the disks that a start needs.
func (h Hypervisor) Disks(xml []byte) ([]string, error) { return DiskPaths(xml) }

// Load is NodeInfo.
func (h Hypervisor) Load(inv haven.Inventory) (haven.HostLoad, error) { return h.NodeInfo(inv) }

// SetAside takes the definition of a VM that moved away off this host.
func (h Hypervisor) SetAside(ctx context.Context, id haven.VMID) error {
	return h.Client.SetAside(ctx, id, h.AsideDir)
}
