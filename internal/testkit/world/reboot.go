package world

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Reboot asks a guest to reboot. One that is deaf or hangs ignores that.
func (h *Hypervisor) Reboot(ctx context.Context, id haven.VMID) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	switch {
	case v == nil || !v.info.State.Present():
		return haven.ErrNotFound
	case v.qemu.hangs():
		return errQEMUHangs
	}
	if err := libvirt.CheckSurvivesReboot(v.xml); err != nil {
		return err
	}
	if !h.m.deaf && !slices.Contains(h.m.w.silent, id) {
		run := v.qemu
		time.AfterFunc(guestTakes, func() { h.reboot(v, run) })
	}
	return nil
}

// reboot is the guest that does it, unless that run of its VM has ended.
func (h *Hypervisor) reboot(v *vm, run *qemu) {
	h.m.w.mu.Lock()
	defer h.m.w.mu.Unlock()
	if h.m.boot == h.boot && v.qemu == run && h.m.guestExecutes(v) {
		h.m.w.runGuests()
		h.m.w.reset(v)
		run.reboots++
	}
}

// Reboots returns how often a guest has followed a request to reboot on this machine.
func (m *Machine) Reboots(id haven.VMID) int {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if v := m.vms[id]; v != nil {
		return v.qemu.reboots
	}
	return 0
}
