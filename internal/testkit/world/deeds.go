package world

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
)

// Memory sets how much memory a machine has. VMs that run stay.
func (m *Machine) Memory(mib uint64) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.load.MemoryMiB = mib
}

// UserUndefine takes a VM that does not run off the machine, as its user would, and
// says whether it was there.
func (m *Machine) UserUndefine(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	if !m.on || m.hung != nil || v == nil || v.info.State.Present() {
		return false
	}
	delete(m.vms, id)
	m.hint()
	return true
}

// UserRedefine changes the definition of a VM that runs, in what does not matter.
func (m *Machine) UserRedefine(id haven.VMID) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	if !m.on || m.hung != nil || v == nil || v.info.State != haven.VMRunning {
		return
	}
	v.xml = bytes.Replace(v.xml, []byte("<devices>"), []byte(" <devices>"), 1)
	v.info.DefinitionSHA = fmt.Sprintf("%x", sha256.Sum256(v.xml))
	m.hint()
}

// WithMetadata puts something into a definition's metadata.
func WithMetadata(xml []byte, metadata string) []byte {
	return bytes.Replace(xml, []byte("<devices>"), []byte("<metadata>"+metadata+"</metadata><devices>"), 1)
}

// UserStart defines and starts a VM, as its user would.
func (m *Machine) UserStart(xml []byte) (haven.VMID, error) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v, err := parse(xml)
	if err != nil {
		return "", err
	}
	if !m.on {
		return "", errors.New("machine is off")
	}
	if old := m.vms[v.info.ID]; old != nil && old.info.State.Present() {
		return v.info.ID, nil
	}
	m.define(v)
	m.run(v, ByUser)
	return v.info.ID, nil
}
