package vms

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// AutostartRecord records a VM whose autostart Haven took over from libvirt, so that it can be restored.
type AutostartRecord struct {
	Name string `json:"name"`
	// Autostart is whether libvirt was set to start the VM at boot.
	Autostart bool `json:"autostart,omitempty"`
	// Here is whether this host owned the VM in the master's last instructions. libvirt must never
	// start a VM that another host owns.
	Here bool `json:"here,omitempty"`
	// Boot is the boot in which those instructions arrived. Another host may have taken the VM
	// while this one was down.
	Boot haven.BootID `json:"boot,omitempty"`
	// Lost is set if the VM is no longer protected, and this host rebooted before it restored the
	// autostart. The record then serves only the warning, and keeps nothing from starting.
	Lost bool `json:"lost,omitempty"`
	// Recorded is set for an unprotected VM that an operator could start elsewhere while this host is off. libvirt
	// keeps its autostart, and Boot is empty.
	Recorded bool `json:"recorded,omitempty"`
	// Deferred is set once the boot gate has kept such a VM from starting, until the agent starts it. Only then
	// can its Autostart be set.
	Deferred bool `json:"deferred,omitempty"`
	// EndedBoots is set if such a VM was taken over from hosts that were still off in the master's last instructions.
	EndedBoots peer.EndedBoots `json:"ended_boots,omitzero"`
}

// Protected reports whether Haven starts the VM, so that libvirt must not.
func (t AutostartRecord) Protected() bool { return !t.Lost && !t.Recorded }

// OwnedInBoot reports whether this host is known to own the VM in the given boot.
func (t AutostartRecord) OwnedInBoot(boot haven.BootID) bool { return t.Here && t.Boot == boot }

// AutostartStore persists the AutostartRecords. They are on disk when Save returns.
type AutostartStore interface {
	Load() (map[haven.VMID]AutostartRecord, error)
	Save(all map[haven.VMID]AutostartRecord) error
}

// AutostartFile is a AutostartStore in one file, which is replaced atomically. The boot gate reads it
// before libvirt starts.
type AutostartFile string

// AutostartFileName is the file's name in the data directory.
const AutostartFileName = "taken-over.json"

// autostartFileVersion is the version of the file's format.
const autostartFileVersion = 1

type autostartFileContent struct {
	Version int                            `json:"version"`
	VMs     map[haven.VMID]AutostartRecord `json:"vms"`
}

// Load reads the file. A missing file counts as empty.
func (f AutostartFile) Load() (map[haven.VMID]AutostartRecord, error) {
	r, err := atomicfile.ReadVersioned[autostartFileContent](string(f), autostartFileVersion)
	return r.VMs, err
}

// Save replaces the file.
func (f AutostartFile) Save(all map[haven.VMID]AutostartRecord) error {
	return atomicfile.WriteJSON(string(f), autostartFileContent{autostartFileVersion, all})
}

// unprotectedFor is how long a VM must be missing from the master's instructions before its autostart is restored.
// The delay is needed because autostart is disabled shortly before a VM first appears there as protected.
const unprotectedFor = 10 * time.Second

// takeovers tracks the VMs whose autostart this agent took over.
type takeovers struct {
	store AutostartStore
	boot  haven.BootID
	lock  chan struct{} // a lock with one token, so that callers can give up when the disk hangs
	all   map[haven.VMID]AutostartRecord
	// lost has the names in the records with Lost, for readers that must not wait for the lock.
	lost atomic.Pointer[[]string]
	// missingSince is when each VM was first missing from the instructions, and lastHeard when the
	// latest instructions arrived.
	missingSince map[haven.VMID]time.Time
	lastHeard    time.Time
}

// newTakeovers loads the records of earlier runs of the agent. If they are unreadable, the master's
// instructions rebuild them.
func newTakeovers(store AutostartStore, boot haven.BootID, log *slog.Logger) *takeovers {
	t := &takeovers{store: store, boot: boot, lock: make(chan struct{}, 1), all: map[haven.VMID]AutostartRecord{}, missingSince: map[haven.VMID]time.Time{}}
	all, err := store.Load()
	if err != nil {
		log.Error("cannot read the saved autostart flags; the master will send them again", "error", err)
	}
	maps.Copy(t.all, all)
	t.listLost()
	t.lock <- struct{}{}
	return t
}

// locked runs do under the lock, unless ctx ends first.
func (t *takeovers) locked(ctx context.Context, do func() error) error {
	select {
	case <-t.lock:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { t.lock <- struct{}{} }()
	return do()
}

// Take records a VM, and then calls off to disable its autostart. A recorded autostart flag stays
// set, because it was Haven that disabled it in libvirt.
func (t *takeovers) Take(ctx context.Context, info haven.VMInfo, vm haven.VMAssignment, off func() error) (was AutostartRecord, err error) {
	err = t.locked(ctx, func() error {
		old, known := t.all[info.ID]
		was = AutostartRecord{Name: info.Name, Autostart: info.Autostart || vm.Autostart || old.Autostart, Here: vm.Here, Boot: t.boot}
		delete(t.missingSince, info.ID)
		if !known || old != was {
			if err := t.save(func(all map[haven.VMID]AutostartRecord) { all[info.ID] = was }); err != nil {
				return err
			}
		}
		if !info.Autostart {
			return nil
		}
		return off()
	})
	return was, err
}

// unprotected returns the VMs that have been missing from the instructions for unprotectedFor. A VM
// that an incomplete inventory omits is skipped, because the master could not have listed it.
func (t *takeovers) unprotected(ctx context.Context, w instructions, inv haven.Inventory) (free map[haven.VMID]AutostartRecord, err error) {
	free = map[haven.VMID]AutostartRecord{}
	err = t.locked(ctx, func() error {
		if w.At.Sub(t.lastHeard) > unprotectedFor {
			clear(t.missingSince)
		}
		t.lastHeard = w.At
		protected := make(map[haven.VMID]bool, len(w.Protected))
		for _, vm := range w.Protected {
			protected[vm.VM] = true
		}
		gated := make(map[haven.VMID]bool, len(w.recorded))
		for _, vm := range w.recorded {
			gated[vm.VM] = vm.MayRunElsewhere
		}
		for id, was := range t.all {
			if protected[id] || was.Deferred || (was.Recorded && gated[id]) {
				delete(t.missingSince, id)
				continue
			}
			_, listed := inv.Find(id)
			since, missing := t.missingSince[id]
			switch {
			case !listed && !inv.Complete:
				delete(t.missingSince, id)
			case !missing:
				t.missingSince[id] = w.At
			case w.At.Sub(since) >= unprotectedFor:
				free[id] = was
			}
		}
		return nil
	})
	return free, err
}

// giveBack calls on to restore a VM's autostart and drops its record, unless the VM was taken over
// again in the meantime.
func (t *takeovers) giveBack(ctx context.Context, id haven.VMID, on func() error) error {
	return t.locked(ctx, func() error {
		if t.missingSince[id].IsZero() {
			return nil
		}
		if err := on(); err != nil {
			return err
		}
		delete(t.missingSince, id)
		return t.save(func(all map[haven.VMID]AutostartRecord) { delete(all, id) })
	})
}

// markLost records that a VM's autostart stays off and then calls report, unless the VM was taken over
// again in the meantime.
func (t *takeovers) markLost(ctx context.Context, id haven.VMID, report func()) error {
	return t.locked(ctx, func() error {
		if t.missingSince[id].IsZero() {
			return nil
		}
		err := t.save(func(all map[haven.VMID]AutostartRecord) {
			all[id] = AutostartRecord{Name: all[id].Name, Autostart: true, Lost: true}
		})
		if err == nil {
			report()
		}
		return err
	})
}

// maxLostNames bounds the names in each report.
const maxLostNames = 16

func (t *takeovers) listLost() {
	var names []string
	for _, was := range t.all {
		if was.Lost {
			names = append(names, was.Name)
		}
	}
	slices.Sort(names)
	names = names[:min(len(names), maxLostNames)]
	t.lost.Store(&names)
}

// save applies a change on disk first, and then in memory.
func (t *takeovers) save(change func(all map[haven.VMID]AutostartRecord)) error {
	next := maps.Clone(t.all)
	change(next)
	if err := t.store.Save(next); err != nil {
		return err
	}
	t.all = next
	t.listLost()
	return nil
}
