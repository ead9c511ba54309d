package world

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// LastRun returns where a VM last began to run, and how.
func (w *World) LastRun(id haven.VMID) (haven.HostID, How) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastRun[id].Machine, w.lastRun[id].How
}

// checkMemory records it when a VM resumes memory that was saved before its last run. The world is locked.
func (m *Machine) checkMemory(v *vm, how How) {
	v.resumed = v.info.ManagedSave
	if v.info.ManagedSave && v.savedInRun != m.w.starts[v.info.ID] {
		m.tell(OutdatedStart, v, how, "%s resumes saved memory on %s, but has run since", v.info.Name, m.id)
	}
}

// resumeKey marks the context of a start that may resume saved memory.
type resumeKey struct{}

// AllowResume returns a context in which [Hypervisor.Start] resumes a VM whose last run on the machine ended with a
// managed save.
func AllowResume(ctx context.Context) context.Context {
	return context.WithValue(ctx, resumeKey{}, true)
}

// Resumed reports whether a VM runs on the machine, and began this run from saved memory.
func (m *Machine) Resumed(id haven.VMID) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	return v != nil && v.info.State == haven.VMRunning && v.resumed
}

// HasSavedMemory reports whether a VM has a managed-save image on the machine.
func (m *Machine) HasSavedMemory(name string) bool { return !m.ManagedSaveTime(name).IsZero() }

// ManagedSaveTime returns when that image was saved, or the zero time if there is none.
func (m *Machine) ManagedSaveTime(name string) time.Time {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for _, v := range m.vms {
		if v.info.Name == name && v.info.ManagedSave {
			return v.savedAt
		}
	}
	return time.Time{}
}

// KeepDefinition makes attempts to set a VM's definition aside fail, or succeed again.
func (m *Machine) KeepDefinition(id haven.VMID, keep bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.kept = slices.DeleteFunc(m.kept, func(kept haven.VMID) bool { return kept == id })
	if keep {
		m.kept = append(m.kept, id)
	}
}

// BackingFiles returns the images below the first disk of a VM that is active on the machine, nearest first.
func (m *Machine) BackingFiles(id haven.VMID) (files []string) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	v := m.vms[id]
	if v == nil || !v.info.State.Present() || len(v.disks) == 0 {
		return nil
	}
	for file := m.w.images[v.disks[0]].backing; file != ""; file = m.w.images[file].backing {
		files = append(files, file)
	}
	return files
}
