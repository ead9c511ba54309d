package world

import (
	"bytes"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// CutOff denies the machine all disks below a directory, or lets it back in. That outlasts boots.
// A copy of a VM that is cut off is no writer; one that is let back in is.
func (m *Machine) CutOff(dir string, cut bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.cut = slices.DeleteFunc(m.cut, func(d string) bool { return d == dir }); cut {
		m.cut = append(m.cut, dir)
		return
	}
	m.checkStaleCopies()
}

func (m *Machine) checkStaleCopies() {
	for _, v := range m.vms {
		if m.on && v.overtaken && executes(v.info) && slices.ContainsFunc(v.disks, m.reaches) {
			m.broken(v, fmt.Sprintf("P1 broken: the stale copy of %s on %s can write again", v.info.Name, m.id))
		}
	}
}

// AbandonLocks leaves the locks of the machine's VMs to expire, as after a cut that does not drop them.
func (m *Machine) AbandonLocks() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for id, v := range m.vms {
		if m.on && v.info.State.Present() && !v.overtaken {
			m.w.locked[id] = staleLock{m, time.Now().Add(m.w.lease), v.disks}
		}
	}
}

// UserDestroyStale is a user who destroys the copies of VMs that have run elsewhere since.
func (m *Machine) UserDestroyStale() {
	m.userDestroy(func(v *vm) bool { return v.overtaken })
}

// UserDestroy is a user who destroys this machine's copy of a VM, running or paused.
func (m *Machine) UserDestroy(id haven.VMID) {
	m.userDestroy(func(v *vm) bool { return v.info.ID == id })
}

func (m *Machine) userDestroy(match func(*vm) bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for _, v := range m.vms {
		if m.on && m.hung == nil && !m.down && match(v) && v.info.State.Present() {
			m.end(v, "destroyed")
		}
	}
}

// IsCutOff reports whether the machine is denied a directory.
func (m *Machine) IsCutOff(dir string) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return slices.Contains(m.cut, dir)
}

// MayWrite reports whether the machine has a copy of a VM that can write to any of its disks.
func (m *Machine) MayWrite(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.writes(m.vms[id])
}

func (m *Machine) writes(v *vm) bool {
	return m.on && v != nil && executes(v.info) && (len(v.disks) == 0 || slices.ContainsFunc(v.disks, m.reaches))
}

func (m *Machine) reaches(disk string) bool {
	return !m.gated(disk) && !slices.ContainsFunc(m.cut, func(dir string) bool { return strings.HasPrefix(disk, dir+"/") })
}

// denied returns an error if the machine cannot open one of the disks.
func (m *Machine) denied(disks ...string) error {
	for _, disk := range disks {
		if m.w.images[disk].deleted {
			return fmt.Errorf("open %s: %w", disk, fs.ErrNotExist)
		}
		if !m.reaches(disk) {
			return fmt.Errorf("open %s: %w", disk, fs.ErrInvalid)
		}
	}
	return nil
}

// WithDisk adds a disk to a definition.
func WithDisk(xml []byte, path string) []byte {
	return bytes.Replace(xml, []byte("</devices>"), fmt.Appendf(nil, "<disk type='file' device='disk'><source file='%s'/><target dev='vd%c'/></disk></devices>",
		path, 'a'+bytes.Count(xml, []byte("<disk "))), 1)
}
