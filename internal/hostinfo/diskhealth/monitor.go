// Package diskhealth finds the disks of this host's VMs whose requests keep failing while the VM runs.
// It only observes, and it makes no call to libvirt about a VM that has had no I/O error.
package diskhealth

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
)

// callTimeout bounds the calls to libvirt about one disk.
const callTimeout = 2 * time.Second

// Source is the part of libvirt that knows about failed and successful disk requests.
type Source interface {
	// TakeDiskErrors returns the errors since the last call, and the VMs that were reset before them.
	TakeDiskErrors() (errs []haven.DiskErrors, reset []haven.VMID)
	// AttachedDisks returns the zero value for a VM that is not active.
	AttachedDisks(ctx context.Context, id haven.VMID) (haven.AttachedDisks, error)
	// DiskRequests counts the requests to all of the VM's disks if target is empty.
	DiskRequests(ctx context.Context, id haven.VMID, target string) (haven.DiskRequests, error)
}

// Store keeps the histories across a restart of the agent. libvirt does not repeat events, and a guest
// that has given up on its disk causes no new ones.
type Store interface {
	// Load returns nothing if the histories were saved in another boot.
	Load(boot haven.BootID) ([]History, error)
	Save(boot haven.BootID, all []History) error
}

// Monitor watches the disks that have had errors.
type Monitor struct {
	source Source
	store  Store
	boot   haven.BootID
	log    *slog.Logger

	faults atomic.Pointer[[]haven.DiskFault]

	// Only Run uses these.
	disks      []*disk // sorted by VM and alias
	saved      []History
	saveFailed bool
}

// Open returns a monitor with the saved histories, so that the agent's first report has their faults.
func Open(source Source, store Store, boot haven.BootID, log *slog.Logger) *Monitor {
	saved, err := store.Load(boot)
	if err != nil {
		log.Warn("cannot read which disks of VMs were failing; only new errors will be reported", "error", err)
	}
	m := &Monitor{source: source, store: store, boot: boot, log: log, saved: saved}
	for _, h := range saved {
		m.disks = append(m.disks, &disk{History: h})
	}
	m.publish()
	return m
}

// Faults returns the failing disks, sorted by VM. The caller must not modify them. A nil Monitor, as
// on a witness, has none.
func (m *Monitor) Faults() []haven.DiskFault {
	if m == nil {
		return nil
	}
	return *m.faults.Load()
}

// Run checks the disks until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	timer := time.NewTimer(checkInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		m.check(ctx)
		timer.Reset(checkInterval)
	}
}

func (m *Monitor) check(ctx context.Context) {
	errs, reset := m.source.TakeDiskErrors()
	m.disks = slices.DeleteFunc(m.disks, func(d *disk) bool { return slices.Contains(reset, d.Fault.VM) })
	for _, e := range errs {
		m.diskOf(e).addErrors(e.Count)
	}
	var watched []*disk
	for _, d := range m.disks {
		if m.checkDisk(ctx, d) {
			watched = append(watched, d)
		}
	}
	m.disks = watched
	m.publish()
	m.save()
}

// diskOf returns the disk that had the errors. Its history is empty if the VM has been restarted.
func (m *Monitor) diskOf(e haven.DiskErrors) *disk {
	i, found := slices.BinarySearchFunc(m.disks, e, func(d *disk, e haven.DiskErrors) int {
		return cmp.Or(cmp.Compare(d.Fault.VM, e.VM), cmp.Compare(d.Alias, e.Alias))
	})
	fresh := &disk{Fault: haven.DiskFault{VM: e.VM}, Run: e.Run, Alias: e.Alias}
	switch {
	case !found:
		m.disks = slices.Insert(m.disks, i, fresh)
	case m.disks[i].Run != e.Run:
		m.disks[i] = fresh
	}
	return m.disks[i]
}

// checkDisk updates a disk's history, and reports whether the disk must still be watched.
func (m *Monitor) checkDisk(ctx context.Context, d *disk) (watch bool) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	attached, err := m.source.AttachedDisks(ctx, d.Fault.VM)
	if err != nil {
		m.log.Debug("cannot list the disks of a VM", "vm", d.Fault.VM, "error", err)
		return true
	}
	named, found := attached.ByAlias[d.Alias]
	if attached.Run != d.Run || (!found && d.Alias != "") {
		return false
	}
	if d.Fault.Disk.Target != named.Target { // This is the first check of the disk.
		m.log.Warn("a disk request of a VM failed", "vm", d.Fault.VM, "disk", named.Target, "path", named.Path)
	}
	d.Fault.Disk = named
	requests, err := m.source.DiskRequests(ctx, d.Fault.VM, named.Target)
	if err != nil {
		m.log.Debug("cannot count the disk requests of a VM", "vm", d.Fault.VM, "error", err)
		return d.evaluate(time.Now(), nil)
	}
	return d.evaluate(time.Now(), &requests)
}

func (m *Monitor) publish() {
	var faults []haven.DiskFault
	for _, d := range m.disks {
		if d.failing() {
			faults = append(faults, d.Fault)
		}
	}
	m.faults.Store(&faults)
}

// save stores the histories if they have changed. After a failure, the next check tries again.
func (m *Monitor) save() {
	var all []History
	for _, d := range m.disks {
		all = append(all, d.History)
	}
	if slices.Equal(all, m.saved) {
		return
	}
	err := m.store.Save(m.boot, all)
	if err == nil {
		m.saved = all
	} else if !m.saveFailed {
		m.log.Warn("cannot save which disks of VMs are failing; check the data directory", "error", err)
	}
	m.saveFailed = err != nil
}
