package world

import (
	"context"
	"errors"

	"github.com/haven-ha/haven"
)

// GuestIO says how the requests of a running guest to its first disk end.
type GuestIO int

// The states of a guest's disk. Each start of the VM begins with IOWorks.
const (
	IOWorks GuestIO = iota
	IOFails         // every request fails, and the guest keeps trying
	IOIdle          // the guest makes no requests
)

const firstDiskAlias = "virtio-disk0"

// guestDisk is the state of that disk in one run of a VM.
type guestDisk struct {
	run    int
	state  GuestIO
	writes int64
}

// SetGuestIO changes how a guest's requests end. The storage still works for the host, as it does
// when only QEMU has lost its locks or its permission.
func (m *Machine) SetGuestIO(id haven.VMID, state GuestIO) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if v := m.vms[id]; v != nil {
		v.guestDisk.state = state
	}
}

// TakeDiskErrors reports a few errors for each running guest whose requests fail.
func (h *Hypervisor) TakeDiskErrors() (errs []haven.DiskErrors, reset []haven.VMID) {
	h.m.w.mu.Lock()
	defer h.m.w.mu.Unlock()
	if !h.m.on || h.m.boot != h.boot || h.m.down || h.m.hung != nil {
		return nil, nil
	}
	for id, v := range h.m.vms {
		if v.guestDisk.state == IOFails && v.info.State == haven.VMRunning {
			errs = append(errs, haven.DiskErrors{VM: id, Run: v.guestDisk.run, Alias: firstDiskAlias, Count: 5})
		}
	}
	return errs, nil
}

// AttachedDisks lists the first disk of an active VM.
func (h *Hypervisor) AttachedDisks(ctx context.Context, id haven.VMID) (haven.AttachedDisks, error) {
	if err := h.enter(ctx); err != nil {
		return haven.AttachedDisks{}, err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	if v == nil || !v.info.State.Present() || len(v.disks) == 0 {
		return haven.AttachedDisks{}, nil
	}
	return haven.AttachedDisks{Run: v.guestDisk.run, ByAlias: map[string]haven.AttachedDisk{firstDiskAlias: {Target: "vda", Path: v.disks[0]}}}, nil
}

// DiskRequests has one more write whenever it is read, if the guest runs and its requests succeed.
func (h *Hypervisor) DiskRequests(ctx context.Context, id haven.VMID, _ string) (haven.DiskRequests, error) {
	if err := h.enter(ctx); err != nil {
		return haven.DiskRequests{}, err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	if v == nil || !v.info.State.Present() {
		return haven.DiskRequests{}, errors.New("the VM does not run")
	}
	if v.guestDisk.state == IOWorks && v.info.State == haven.VMRunning {
		v.guestDisk.writes++
	}
	return haven.DiskRequests{Writes: v.guestDisk.writes}, nil
}
