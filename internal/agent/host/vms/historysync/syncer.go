// Package historysync makes the metadata of snapshots and backup checkpoints follow a VM. The VM's
// host copies it to the ledger, and the next host restores it once the VM runs there.
package historysync

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// Interval is how often Round should be called.
	Interval = time.Second
	// recheckEvery is how often a VM is synchronised although nothing has changed on this host. The ledger's copy
	// may have changed, for example through a restore of the ledger.
	recheckEvery = 5 * time.Minute
	maxBackoff   = 15 * time.Second
	// syncTimeout bounds the work on one VM.
	syncTimeout = 30 * time.Second
)

// Libvirt is this host's libvirt. libvirt.Hypervisor documents the methods.
type Libvirt interface {
	HistoryStamp(name string) vmrestart.HistoryStamp
	History(ctx context.Context, id haven.VMID) (vmrestart.History, error)
	RestoreHistory(ctx context.Context, id haven.VMID, saved vmrestart.History, upToDate bool) error
	DetachSnapshots(ctx context.Context, id haven.VMID, snapshots []vmrestart.HistoryEntry) error
	RepairCheckpoints(ctx context.Context, id haven.VMID) (broken, valid int, err error)
	Job(ctx context.Context, id haven.VMID) (string, error)
}

// Master reads and writes the ledger's copies.
type Master interface {
	// Fetch returns haven.ErrNotFound if the ledger cannot keep a copy for the VM.
	Fetch(ctx context.Context, id haven.VMID) (peer.HistoryAnswer, error)
	Save(ctx context.Context, u peer.HistoryUpdate) error
}

// Syncer keeps libvirt and the ledger in line for the VMs of one host.
type Syncer struct {
	Host    haven.HostID
	Boot    haven.BootID
	Libvirt Libvirt
	Master  Master
	Keys    func() firmware.Keys
	Log     *slog.Logger

	mu  sync.Mutex
	vms map[haven.VMID]*vmState
}

// vmState is what a Syncer remembers of a VM. All of it can be lost without losing metadata.
type vmState struct {
	id   haven.VMID
	busy chan struct{} // held while the fields below are used; a migration holds it throughout
	used time.Time     // guarded by Syncer.mu

	stamp   vmrestart.HistoryStamp
	running bool
	due     time.Time
	backoff time.Duration

	restoredRevision uint64 // the revision already restored for this QEMU process; restoring it again would undo deletions
	validated        bool   // the checkpoints were validated for this QEMU process
	checkpointsLost  bool   // all checkpoints were broken, and the ledger does not know yet
}

func (s *Syncer) track(id haven.VMID) *vmState {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.vms == nil {
		s.vms = map[haven.VMID]*vmState{}
	}
	if s.vms[id] == nil {
		s.vms[id] = &vmState{id: id, busy: make(chan struct{}, 1)}
	}
	s.vms[id].used = time.Now()
	return s.vms[id]
}

func (t *vmState) lock(ctx context.Context) error {
	select {
	case t.busy <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *vmState) unlock() { <-t.busy }

// observe makes a VM due if it has changed.
func (t *vmState) observe(stamp vmrestart.HistoryStamp, running bool) {
	if stamp.Process != t.stamp.Process {
		t.restoredRevision, t.validated, t.backoff = 0, false, 0
	}
	// A failed attempt changes the metadata too, and must not cancel its own backoff.
	if t.backoff == 0 && (stamp != t.stamp || running != t.running) {
		t.due = time.Time{}
	}
	t.stamp, t.running = stamp, running
}

// Round looks at the VMs that belong to this host. An unchanged VM costs no call to libvirt or
// the master.
func (s *Syncer) Round(ctx context.Context, now time.Time, vms []haven.VMInfo) {
	listed := make(map[haven.VMID]bool, len(vms))
	for _, vm := range vms {
		listed[vm.ID] = true
		t := s.track(vm.ID)
		select {
		case t.busy <- struct{}{}:
			s.syncIfDue(ctx, now, t, vm)
			t.unlock()
		default: // It is migrating.
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.vms, func(id haven.VMID, t *vmState) bool {
		if listed[id] {
			return false
		}
		select {
		case t.busy <- struct{}{}:
			defer t.unlock()
			t.due = time.Time{} // If it is protected again, the ledger has no copy.
			return now.Sub(t.used) > recheckEvery
		default:
			return false
		}
	})
}

func (s *Syncer) syncIfDue(ctx context.Context, now time.Time, t *vmState, vm haven.VMInfo) {
	t.observe(s.Libvirt.HistoryStamp(vm.Name), vm.State == haven.VMRunning)
	if now.Before(t.due) || ctx.Err() != nil {
		return
	}
	_, err := s.sync(ctx, t, false)
	if err == nil {
		t.due, t.backoff = now.Add(recheckEvery), 0
		return
	}
	if errors.Is(err, errVMBusy) {
		return
	}
	before := t.backoff
	t.backoff = min(max(2*before, Interval), maxBackoff)
	t.due = now.Add(t.backoff)
	if before < maxBackoff && t.backoff == maxBackoff && !errors.Is(err, errNoCopies) {
		s.Log.Warn("cannot update the snapshot and checkpoint metadata of a VM; retrying", "vm", vm.Name, "error", err)
	}
}
