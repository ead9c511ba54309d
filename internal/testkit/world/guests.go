package world

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven"
)

// Silence sets the VMs whose guest agents and TCP ports do not respond. All other VMs
// respond as soon as they run.
func (w *World) Silence(vms ...haven.VMID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.silent = slices.Clone(vms)
}

// Silenced reports whether Silence has named a VM.
func (w *World) Silenced(id haven.VMID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.silent, id)
}

// AskAgent asks a VM's guest agent.
func (h *Hypervisor) AskAgent(ctx context.Context, id haven.VMID) error { return h.askGuest(ctx, id) }

// TryPort connects to a TCP port of a VM.
func (h *Hypervisor) TryPort(ctx context.Context, id haven.VMID, _ int) error {
	return h.askGuest(ctx, id)
}

// RehearsePort is TryPort. Every host reaches every guest, so none needs an address in a subnet.
func (h *Hypervisor) RehearsePort(ctx context.Context, id haven.VMID, _ int) (netip.Prefix, error) {
	return netip.Prefix{}, h.askGuest(ctx, id)
}

// Busy sets the VMs that show disk activity even though they do not respond.
func (w *World) Busy(vms ...haven.VMID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.busy = slices.Clone(vms)
}

// Heartbeat says whether a VM's guest agent answers. Each VM has one.
func (h *Hypervisor) Heartbeat(ctx context.Context, id haven.VMID) (haven.Tri, error) {
	if err := h.enter(ctx); err != nil {
		return haven.Unknown, err
	}
	defer h.m.w.mu.Unlock()
	if v := h.m.vms[id]; v == nil || v.info.State != haven.VMRunning {
		return haven.Unknown, errors.New("the VM does not run")
	}
	if slices.Contains(h.m.w.silent, id) {
		return haven.No, nil
	}
	if !slices.Contains(h.m.w.answered, id) {
		h.m.w.answered = append(h.m.w.answered, id)
	}
	return haven.Yes, nil
}

// Answered says whether the guest agents of all these VMs have answered a heartbeat.
func (w *World) Answered(vms ...haven.VMID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(vms, func(id haven.VMID) bool { return !slices.Contains(w.answered, id) })
}

// Activity returns a counter that grows on each call, unless the VM is silent and not busy.
func (h *Hypervisor) Activity(ctx context.Context, id haven.VMID) (uint64, error) {
	if err := h.enter(ctx); err != nil {
		return 0, err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	if v == nil || v.info.State != haven.VMRunning {
		return 0, errors.New("the VM does not run")
	}
	if !slices.Contains(h.m.w.silent, id) || slices.Contains(h.m.w.busy, id) {
		v.activity++
	}
	return v.activity, nil
}

func (h *Hypervisor) askGuest(ctx context.Context, id haven.VMID) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	if v := h.m.vms[id]; v == nil || v.info.State != haven.VMRunning || slices.Contains(h.m.w.silent, id) {
		return errors.New("the guest does not answer")
	}
	return nil
}
