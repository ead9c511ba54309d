package vms

import (
	"context"
	"fmt"
	"path"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
)

// testedDisks is the list of disks from the master's last request, with its digest. To have the same disks tested
// again, the master sends only the digest, in StorageRequest.PreviousDisksSHA.
type testedDisks struct {
	list []storagewatch.Disk
	sha  string
}

// ServeStorage tests the storage of VMs' disks. Only the master may ask, because the answer reveals
// which files exist here.
func (od *Orders) ServeStorage(ctx context.Context, from haven.HostID, q peer.StorageRequest) (peer.StorageAnswer, error) {
	master, _ := od.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, od.d.Executor.Highest()); err != nil {
		return peer.StorageAnswer{}, fmt.Errorf("test storage: %w", err)
	}
	if od.d.Hypervisor == nil {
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
	disks, known := od.disksOf(q)
	if !known {
		return peer.StorageAnswer{}, nil
	}
	results, err := od.d.Storage.Check(ctx, disks)
	return peer.StorageAnswer{Results: results, Repeated: q.PreviousDisksSHA != ""}, err
}

// disksOf returns the disks that a request lists, or that it refers to by their digest. known is false if the
// digest does not match the last list that this host received.
func (od *Orders) disksOf(q peer.StorageRequest) (_ []storagewatch.Disk, known bool) {
	if q.PreviousDisksSHA == "" {
		od.tested.Store(&testedDisks{q.Disks, peer.DisksSHA(q.Disks)})
		return q.Disks, true
	}
	if last := od.tested.Load(); last != nil && last.sha == q.PreviousDisksSHA {
		return last.list, true
	}
	return nil, false
}
