package world

import (
	"context"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
)

// Pause pauses a VM that runs, for a reason in libvirt's words: user, io-error,
// watchdog.
func (m *Machine) Pause(id haven.VMID, reason string) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if v := m.vms[id]; m.on && v != nil && v.info.State == haven.VMRunning {
		v.info.State, v.info.Reason = haven.VMPaused, reason
		m.hint()
	}
}

// FillStorage sets how many percent of the VMs' storage are used, for all machines.
func (m *Machine) FillStorage(percent uint64) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.storageUsed = percent
}

// StorageSpace measures the VMs' storage, which has 100 GiB.
func (m *Machine) StorageSpace() storagewatch.Space {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return storagewatch.Space{Free: (100 - m.w.storageUsed) << 30, Total: 100 << 30}
}

// RunOutOfSpace fills the VMs' storage, and pauses a VM that runs because its image cannot grow.
func (m *Machine) RunOutOfSpace(id haven.VMID, image string) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.storageUsed = 100
	if v := m.vms[id]; m.on && v != nil && v.info.State == haven.VMRunning {
		v.info.State, v.info.Reason, v.info.FullDisk = haven.VMPaused, "io-error", image
		m.hint()
	}
}

// Reset resets a VM, and lets it execute. A guest that hung answers again.
func (h *Hypervisor) Reset(ctx context.Context, id haven.VMID) error {
	if err := h.Resume(ctx, id); err != nil {
		return err
	}
	h.m.w.mu.Lock()
	defer h.m.w.mu.Unlock()
	h.m.w.silent = slices.DeleteFunc(h.m.w.silent, func(silent haven.VMID) bool { return silent == id })
	if v := h.m.vms[id]; v != nil {
		h.m.w.reset(v)
	}
	return nil
}
