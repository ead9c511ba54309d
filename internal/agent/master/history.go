package master

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/historysync"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/pki/seal"
	"github.com/haven-ha/haven/internal/recovery"
)

// ServeFetchHistory returns the copy of a VM's snapshot and checkpoint metadata to its host, or to
// the target of its migration.
func (ac *Actions) ServeFetchHistory(_ context.Context, from haven.HostID, q peer.HistoryRequest) (ans peer.HistoryAnswer, err error) {
	if ac.d.Consensus.Leading() == nil {
		return ans, haven.ErrNotMaster
	}
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		switch vm := s.VMs[q.VM]; {
		case vm == nil:
			err = fmt.Errorf("snapshot metadata of VM %s: %w", q.VM, haven.ErrNotFound)
		case vm.Owner != from && (vm.OpenMigration() == nil || vm.OpenMigration().To != from):
			err = api.Refused("%s is on %s, not on %s", vm.Name, vm.Owner, from)
		default:
			ans = peer.HistoryAnswer{Copy: vm.SnapshotMetadata, LastHost: vm.LastHost}
		}
	})
	return ans, err
}

// ServeSaveHistory stores the snapshot and checkpoint metadata that a host sends, and notifies
// operators if the VM has lost its checkpoints.
func (ac *Actions) ServeSaveHistory(ctx context.Context, from haven.HostID, u peer.HistoryUpdate) (peer.None, error) {
	if ac.d.Consensus.Leading() == nil {
		return peer.None{}, haven.ErrNotMaster
	}
	save := ledger.SaveHistory{VM: u.VM, Host: from, Copy: u.Copy, At: time.Now()}
	var events []ledger.Event
	var room int
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		events, room = s.EventsOf(save), min(s.HistoryRoom(u.VM), ledger.MaxPackedBytes)
	})
	if len(u.Copy.Data) > room {
		return peer.None{}, api.Refused("the metadata takes %d KiB, and the ledger has room for %d KiB; delete old snapshots or checkpoints", len(u.Copy.Data)>>10+1, room>>10)
	}
	var alarms []recovery.Notice
	for _, e := range events {
		alarms = append(alarms, recovery.Notice{Kind: notify.KindNeedsFullBackup, Alarm: true, Host: from, VM: u.VM, DedupKey: fmt.Sprint(u.Copy.Revision), Text: e.Text})
	}
	errs, err := ac.d.Notices.Commit(ctx, []ledger.Command{save}, alarms...)
	if err != nil {
		return peer.None{}, err
	}
	if errs[0] != nil {
		return peer.None{}, api.Refused("%s", errs[0])
	}
	return peer.None{}, nil
}

// ResealHistories encrypts, with the primary key, the copies that use a key about to be removed.
func (ac *Actions) ResealHistories(ctx context.Context, keyID string) error {
	var old []ledger.SaveHistory
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if seal.KeyIDOf(vm.SnapshotMetadata.Data) == keyID {
				old = append(old, ledger.SaveHistory{VM: vm.ID, Host: vm.LastHost, Copy: vm.SnapshotMetadata, At: time.Now()})
			}
		}
	})
	keys := ac.d.Orders.FirmwareKeys()
	for _, save := range old {
		h, err := historysync.Open(keys, save.VM, save.Copy.Data)
		if err != nil {
			ac.d.Log.Warn("cannot open the copy of a VM's snapshot metadata", "vm", save.VM, "error", err)
			continue // keeping the old key would not make it readable
		}
		if save.Copy.Data, err = historysync.Seal(keys, save.VM, h); err != nil {
			return err
		}
		save.Copy.Revision++
		errs, err := ac.d.Consensus.Commit(ctx, save)
		if err != nil {
			return err
		}
		if errs[0] != nil {
			return api.Refused("%s; run the command again", errs[0])
		}
	}
	return nil
}
