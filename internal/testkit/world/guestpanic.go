package world

import "github.com/haven-ha/haven"

// PanicGuest makes the guest of a VM report a panic, which ends the VM. It does nothing if the VM is not active here.
func (m *Machine) PanicGuest(id haven.VMID) {
	m.w.mu.Lock()
	v := m.vms[id]
	active := m.on && v != nil && v.info.State.Present()
	m.w.mu.Unlock()
	if !active {
		return
	}
	m.UserStop(id, true)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if v.info.State == haven.VMCrashed {
		v.info.Reason = "panicked"
	}
}
