package vms

import (
	"context"
	"fmt"
	"path"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/peer"
)

// ServeStorage tests the storage of VMs' disks. Only the master may ask, because the answer reveals
// which files exist here.
func (od *Orders) ServeStorage(ctx context.Context, from haven.HostID, q peer.StorageRequest) (peer.StorageAnswer, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil {
		return peer.StorageAnswer{}, fmt.Errorf("test storage: %w", err)
	}
	if od.d.Storage == nil {
		return peer.StorageAnswer{}, fmt.Errorf("test storage: this host runs no VMs: %w", haven.ErrNotFound)
	}
	if len(q.Disks) > peer.MaxStorageDisks {
		return peer.StorageAnswer{}, api.BadRequest(fmt.Errorf("%d disks, want at most %d", len(q.Disks), peer.MaxStorageDisks))
	}
	for _, disk := range q.Disks {
		if !path.IsAbs(disk.Path) {
			return peer.StorageAnswer{}, api.BadRequest(fmt.Errorf("disk %q: want an absolute path", disk.Path))
		}
	}
	results, err := od.d.Storage.Check(ctx, q.Disks)
	return peer.StorageAnswer{Results: results}, err
}
