package vmrestart

import (
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
)

// Release marks a VM as released: Haven itself is about to stop it, as the configured
// response to a problem of this host, such as isolation. The mark is written to disk, so that
// the stop is not mistaken for the user's. Release does not stop the VM, and fails while an
// order for the VM is in progress.
func (e *Executor) Release(id haven.VMID) error {
	return e.changeReleased(func(st *JournalState) (bool, error) {
		if r, ok := st.VMs[id]; ok && !r.Status.Final() && r.Order.TargetBoot == e.cfg.Boot {
			return false, fmt.Errorf("release VM %s: order %s is in progress: %w", id, r.Order.ID, haven.ErrUnavailable)
		}
		if st.Released[id] == e.cfg.Boot {
			return false, nil
		}
		st.Released[id] = e.cfg.Boot
		return true, nil
	})
}

// Unrelease undoes Release for a VM that has kept running.
func (e *Executor) Unrelease(id haven.VMID) error {
	return e.changeReleased(func(st *JournalState) (bool, error) {
		_, known := st.Released[id]
		delete(st.Released, id)
		return known, nil
	})
}

// Released lists the VMs that were released in this boot, and that no order has started since.
func (e *Executor) Released() []haven.VMID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var ids []haven.VMID
	for id, boot := range e.journal.Released {
		if boot == e.cfg.Boot {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// changeReleased applies a change to the journal. If it returns nil, the change is on disk.
func (e *Executor) changeReleased(change func(st *JournalState) (bool, error)) error {
	if err := e.lock(); err != nil {
		return err
	}
	defer e.unlock()
	next := e.journal.clone()
	if next.Released == nil {
		next.Released = map[haven.VMID]haven.BootID{}
	}
	maps.DeleteFunc(next.Released, func(_ haven.VMID, boot haven.BootID) bool { return boot != e.cfg.Boot })
	if changed, err := change(&next); err != nil || !changed {
		return err
	}
	return e.save(next)
}
