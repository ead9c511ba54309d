package world

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Hook is libvirt's hook before a start. An error refuses the start.
type Hook func(vm haven.VMInfo, xml []byte) error

// HookedStart is a start by hand that a hook must allow. It first defines the VM, unless xml is nil.
// As in libvirt, the domain is locked from before the hook until the start has ended, so that no
// inventory lacks it meanwhile. A start that was allowed still happens after a hang of any length.
func (m *Machine) HookedStart(id haven.VMID, xml []byte, hook Hook) error {
	h := m.Hypervisor()
	if err := h.enter(context.Background()); err != nil {
		return err
	}
	defer m.w.mu.Unlock()
	v, err := m.defineToStart(id, xml)
	if err != nil {
		return err
	}
	ended, info, xml, takes := make(chan struct{}), v.info, v.xml, m.startTakes+m.hookTakes
	m.starting, m.startingVM = ended, id
	m.w.mu.Unlock()
	if err = hook(info, xml); err == nil {
		<-time.After(takes)
	}
	m.w.mu.Lock()
	for m.starting == ended && m.hung != nil {
		hung := m.hung
		m.w.mu.Unlock()
		<-hung
		m.w.mu.Lock()
	}
	if err == nil && slices.ContainsFunc(v.disks, m.lacksDisk) {
		err = errors.New("cannot access storage file: no such file or directory")
	}
	if m.starting != ended || m.vms[id] != v {
		err = errors.New("the start was aborted")
	} else if err = cmp.Or(err, m.denied(v.disks...)); err == nil {
		m.run(v, ByUser)
	} else {
		v.info.State, v.info.Reason = haven.VMShutOff, "failed"
	}
	if m.starting == ended {
		m.endStart()
	}
	return err
}

// SlowHook gives every start a hook that takes some time. As in libvirt, no VM can be listed meanwhile.
func (m *Machine) SlowHook(takes time.Duration) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.hookTakes = takes
}

// runSlowHook reports whether the machine has outlived the hook. The world is locked before and after it.
func (m *Machine) runSlowHook(id haven.VMID) bool {
	ended, takes := make(chan struct{}), m.hookTakes
	m.starting, m.startingVM = ended, id
	m.w.mu.Unlock()
	<-time.After(takes)
	m.w.mu.Lock()
	if m.starting != ended {
		return false
	}
	m.endStart()
	return true
}

// defineToStart returns the inactive VM to start. The world is locked.
func (m *Machine) defineToStart(id haven.VMID, xml []byte) (*vm, error) {
	old := m.vms[id]
	switch {
	case old != nil && old.info.State.Present():
		return nil, errors.New("it is already active")
	case old == nil && xml == nil:
		return nil, haven.ErrNotFound
	case xml == nil:
		return old, nil
	}
	v, err := parse(m.w.withNewestDisk(id, xml))
	if err == nil {
		m.define(v)
	}
	return v, err
}

// endStart ends or aborts the start by hand that is in progress, if any. The world is locked.
func (m *Machine) endStart() {
	if m.starting != nil {
		close(m.starting)
		m.starting = nil
		m.hint()
	}
}
