package world

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

var errDown = errors.New("VM manager: connection refused")

// Down stops or starts the VM manager. It stays stopped across reboots. VMs keep running.
func (m *Machine) Down(down bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.down = down; down {
		m.endStart()
	}
	m.hint()
}

// Dormant lists all VMs of which a machine has a trace. It fails while the VM manager runs.
func (m *Machine) Dormant() ([]haven.VMID, error) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if !m.down {
		return nil, errors.New("the VM manager runs")
	}
	return slices.Sorted(maps.Keys(m.vms)), nil
}

// Mistake makes the VM manager report a wrong state for a running VM; an empty state clears
// the fault. The VM's process stays visible.
func (m *Machine) Mistake(id haven.VMID, as haven.VMState) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.mistaken[id] = as
	m.hint()
}

// Lists reports whether libvirt answers, and gives the true state of a VM.
func (m *Machine) Lists(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.hung == nil && m.starting == nil && !m.down && m.mistaken[id] == ""
}

// listed returns a VM as the VM manager reports it. The caller holds the world's lock.
func (m *Machine) listed(v *vm) haven.VMInfo {
	info := v.info
	source := v.source()
	info.SourceSHA, info.Copying = source.SHA, len(source.Mirrors) > 0
	if as := m.mistaken[info.ID]; as != "" && info.State == haven.VMRunning {
		info.State, info.Reason = as, "unknown"
	}
	return info
}

// use calls do if the VM is in the given state and the VM manager responds. It reports whether it did.
func (m *Machine) use(id haven.VMID, state haven.VMState, do func(*vm)) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	if !m.on || m.hung != nil || m.down || v == nil || v.info.State != state {
		return false
	}
	do(v)
	m.hint()
	return true
}

// UserSave ends a VM with a managed save, and says whether it did.
func (m *Machine) UserSave(id haven.VMID) bool {
	return m.use(id, haven.VMRunning, func(v *vm) {
		v.info.ManagedSave, v.savedInRun = true, m.w.starts[id]
		v.savedAt = time.Now()
		m.end(v, "saved")
	})
}

// UserRename renames a VM that is shut off, and says whether it did.
func (m *Machine) UserRename(id haven.VMID, name string) bool {
	return m.use(id, haven.VMShutOff, func(v *vm) {
		v.xml = bytes.Replace(v.xml, []byte("<name>"+v.info.Name+"<"), []byte("<name>"+name+"<"), 1)
		v.info.Name, v.info.DefinitionSHA = name, fmt.Sprintf("%x", sha256.Sum256(v.xml))
	})
}

// UserStartDefined starts a VM that is shut off as it is defined, and says whether it did.
func (m *Machine) UserStartDefined(id haven.VMID) bool {
	return m.use(id, haven.VMShutOff, func(v *vm) { m.run(v, ByUser) })
}

// BreakMigration destroys the incoming copy of a VM, and reports whether there was one.
func (m *Machine) BreakMigration(id haven.VMID) bool {
	return m.use(id, haven.VMIncoming, func(*vm) { delete(m.vms, id) })
}
