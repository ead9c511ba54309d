package world

import (
	"slices"

	"github.com/haven-ha/haven"
)

// SetGate gives the machine a filter that can keep its VMs from their disks. blocks is called with the world locked.
// After the filter has opened, call CheckStaleCopies.
func (m *Machine) SetGate(blocks func(disk string) bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.gate = blocks
}

func (m *Machine) gated(disk string) bool { return m.gate != nil && m.gate(disk) }

// CheckStaleCopies records it if a copy of a VM that has run elsewhere since can write again.
func (m *Machine) CheckStaleCopies() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.checkStaleCopies()
}

// StaleCopies lists the VMs that execute here, and have run elsewhere since they were started.
func (m *Machine) StaleCopies() []haven.VMID {
	return m.executing(func(v *vm) bool { return v.overtaken })
}

// Using lists the VMs that execute here with a matching disk.
func (m *Machine) Using(match func(disk string) bool) []haven.VMID {
	return m.executing(func(v *vm) bool { return slices.ContainsFunc(v.disks, match) })
}

func (m *Machine) executing(match func(*vm) bool) (ids []haven.VMID) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for id, v := range m.vms {
		if m.on && executes(v.info) && match(v) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
