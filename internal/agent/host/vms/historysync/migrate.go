package historysync

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// Migrate removes a VM's snapshot metadata from libvirt, where it would block a migration, and calls migrate.
// If migrate fails, it puts the metadata back. The metadata is saved in the ledger first, so whichever host ends
// up with the VM can restore it, even if this agent dies. restore is true if the target has metadata to restore.
func (s *Syncer) Migrate(ctx context.Context, id haven.VMID, migrate func() error) (restore bool, err error) {
	t := s.track(id)
	if err := t.lock(ctx); err != nil {
		return false, err
	}
	defer t.unlock()
	t.due, t.backoff = time.Time{}, 0
	before, err := s.sync(ctx, t, true)
	if errors.Is(err, errNoCopies) {
		return false, migrate()
	}
	if err != nil {
		return false, fmt.Errorf("save its snapshot and checkpoint metadata: %w", err)
	}
	revision := t.restoredRevision
	t.restoredRevision = 0
	if len(before.Snapshots) > 0 {
		err = s.Libvirt.DetachSnapshots(ctx, id, before.Snapshots)
	}
	if err == nil {
		err = migrate()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), syncTimeout)
	defer cancel()
	if err != nil {
		// If this fails too, the next round restores the ledger's copy.
		if len(before.Snapshots) == 0 || s.Libvirt.RestoreHistory(ctx, id, vmrestart.History{Snapshots: before.Snapshots}, true) == nil {
			t.restoredRevision = revision
		}
		return false, err
	}
	// A backup may have added a checkpoint between the sync and the start of the migration. This host still has
	// the checkpoints, so read them again.
	after, err := s.Libvirt.History(ctx, id)
	if after.Snapshots = before.Snapshots; err == nil && !after.Equal(before) {
		if err := s.amend(ctx, t, after); err != nil {
			s.Log.Warn("cannot replicate the newest checkpoints of a VM that has migrated", "vm", id, "error", err)
		}
	}
	return !before.Empty() || !after.Empty(), nil
}

// amend replaces the metadata in the ledger's copy after the VM has migrated away.
func (s *Syncer) amend(ctx context.Context, t *vmState, h vmrestart.History) error {
	ans, _, err := s.fetch(ctx, t.id)
	if err != nil {
		return err
	}
	next := ans.Copy
	next.Snapshots, next.Checkpoints, next.HandedOver = len(h.Snapshots), len(h.Checkpoints), true
	if next.Data, err = Seal(s.Keys(), t.id, h); err != nil {
		return err
	}
	return s.save(ctx, t, ans.Copy, next)
}

// Receive restores the metadata of a VM that has just migrated here, so that it is in place when
// the migration is reported as done.
func (s *Syncer) Receive(ctx context.Context, id haven.VMID, name string) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	t := s.track(id)
	if err := t.lock(ctx); err != nil {
		return err
	}
	defer t.unlock()
	t.observe(s.Libvirt.HistoryStamp(name), true)
	ans, saved, err := s.fetch(ctx, id)
	if err != nil {
		return err
	}
	if err := s.restore(ctx, t, ans.Copy, saved); err != nil || len(saved.Checkpoints) == 0 {
		return err
	}
	// Now rather than in the next round, when a backup tool may be deleting checkpoints.
	return s.repair(ctx, t, &ans.Copy)
}

// Flush brings the ledger's copy of a stopped VM's metadata up to date, and returns the metadata.
func (s *Syncer) Flush(ctx context.Context, id haven.VMID) (vmrestart.History, error) {
	t := s.track(id)
	if err := t.lock(ctx); err != nil {
		return vmrestart.History{}, err
	}
	defer t.unlock()
	t.running = false
	return s.sync(ctx, t, false)
}
