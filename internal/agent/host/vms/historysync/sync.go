package historysync

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

var (
	errNoCopies = errors.New("the ledger keeps no snapshot metadata for this VM")
	errVMBusy   = errors.New("the VM is starting or has a job")
)

// fetch returns the ledger's copy and its content. A copy that cannot be opened counts as empty.
func (s *Syncer) fetch(ctx context.Context, id haven.VMID) (peer.HistoryAnswer, vmrestart.History, error) {
	ans, err := s.Master.Fetch(ctx, id)
	if errors.Is(err, haven.ErrNotFound) {
		err = errNoCopies
	}
	if err != nil {
		return ans, vmrestart.History{}, err
	}
	saved, err := Open(s.Keys(), id, ans.Copy.Data)
	if err != nil {
		s.Log.Warn("cannot open the copy of a VM's snapshot metadata", "vm", id, "error", err)
	}
	return ans, saved, nil
}

// sync restores the ledger's copy of a VM's metadata if this host lacks it, and deletes broken checkpoints. It then
// reads the metadata from libvirt, saves it in the ledger and returns it. handOver is set before a migration:
// the checkpoints are then left for the next host to check, and no host is recorded as holding the original.
func (s *Syncer) sync(ctx context.Context, t *vmState, handOver bool) (local vmrestart.History, err error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	ans, saved, err := s.fetch(ctx, t.id)
	if err != nil {
		return local, err
	}
	if ans.LastHost == "" { // An old version stored the VM's record, and it has not been refreshed yet.
		return local, errNoCopies
	}
	if ans.LastHost != s.Host {
		return local, errVMBusy
	}
	old, next := ans.Copy, ans.Copy
	if err := s.restore(ctx, t, old, saved); err != nil {
		return local, s.recordProblem(ctx, t, old, err)
	}
	next.Holder, next.Boot, next.HandedOver, next.Problem = s.Host, s.Boot, handOver, ""
	next.NeedsFullBackup = old.NeedsFullBackup || t.checkpointsLost
	if local, err = s.Libvirt.History(ctx, t.id); err != nil {
		return local, err
	}
	var repairErr error
	switch {
	case handOver:
		next.Holder, next.Boot = "", ""
	case len(local.Checkpoints) == 0:
		t.validated = true
	case t.running && (!t.validated || next.NeedsFullBackup):
		// Keep checking until a full backup is made: a backup tool may redefine broken checkpoints from its own files.
		repairErr = s.repair(ctx, t, &next)
		if local, err = s.Libvirt.History(ctx, t.id); err != nil {
			return local, err
		}
	}
	if old.Revision == 0 && local.Empty() && !next.NeedsFullBackup {
		return local, nil
	}
	if !local.Equal(saved) || local.Empty() {
		next.Snapshots, next.Checkpoints = len(local.Snapshots), len(local.Checkpoints)
		next.Data, err = Seal(s.Keys(), t.id, local)
	}
	if err == nil {
		err = s.save(ctx, t, old, next)
	}
	if err != nil {
		return local, s.recordProblem(ctx, t, old, fmt.Errorf("replicate snapshots and checkpoints: %w", err))
	}
	return local, repairErr
}

// restore gives libvirt the saved metadata, unless this host has the original.
func (s *Syncer) restore(ctx context.Context, t *vmState, c ledger.HistoryCopy, saved vmrestart.History) error {
	if c.Revision == 0 || t.restoredRevision == c.Revision || (c.Holder == s.Host && c.Boot == s.Boot) {
		return nil
	}
	if c.Holder == s.Host {
		// A reboot keeps the metadata, unless the VM was transient or the host was reinstalled.
		if local, err := s.Libvirt.History(ctx, t.id); err != nil || !local.Empty() {
			return err
		}
	}
	if err := s.Libvirt.RestoreHistory(ctx, t.id, saved, c.HandedOver); err != nil {
		return err
	}
	t.restoredRevision, t.validated = c.Revision, false
	return nil
}

// repair deletes broken checkpoints, and notes the result in next.
func (s *Syncer) repair(ctx context.Context, t *vmState, next *ledger.HistoryCopy) error {
	if job, err := s.Libvirt.Job(ctx, t.id); err != nil || job != "" {
		return cmp.Or(err, errVMBusy)
	}
	broken, valid, err := s.Libvirt.RepairCheckpoints(ctx, t.id)
	if broken+valid > 0 {
		t.checkpointsLost, next.NeedsFullBackup = valid == 0, valid == 0
	}
	if err != nil {
		next.Problem = problem(err)
		return err
	}
	t.validated = true
	if broken > 0 {
		s.Log.Warn("deleted backup checkpoints whose bitmaps were lost", "vm", t.id, "deleted", broken, "valid", valid)
	}
	return nil
}

// save replaces old by next, if they differ.
func (s *Syncer) save(ctx context.Context, t *vmState, old, next ledger.HistoryCopy) error {
	if !next.Same(old) {
		next.Revision = old.Revision + 1
		if err := s.Master.Save(ctx, peer.HistoryUpdate{VM: t.id, Copy: next}); err != nil {
			return err
		}
		if t.restoredRevision == old.Revision || (next.HandedOver && old.Holder == s.Host) {
			t.restoredRevision = next.Revision
		}
	}
	t.checkpointsLost = false
	return nil
}

// recordProblem shows err to operators, leaves the saved metadata as it is, and returns err.
func (s *Syncer) recordProblem(ctx context.Context, t *vmState, old ledger.HistoryCopy, err error) error {
	next := old
	next.Problem, next.NeedsFullBackup = problem(err), old.NeedsFullBackup || t.checkpointsLost
	_ = s.save(ctx, t, old, next) // The caller retries because of err.
	return err
}

func problem(err error) string {
	return plain.Clip(err.Error(), ledger.MaxHistoryProblem)
}
