package report

import (
	"context"
	"path"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/storagebeat"
)

const mountsInterval = 5 * time.Second

// WatchMounts keeps the result of Unmounted up to date until ctx ends. find returns the mount point above a path
// on which nothing is mounted, or "". It is called only for failing heartbeat stores, and for the disks of VMs
// that are waiting to be started.
func (rp *Reporter) WatchMounts(ctx context.Context, find func(ctx context.Context, path string) string) {
	for sleep.For(ctx, mountsInterval) {
		points := func(paths []string) (found []string) {
			for _, p := range paths {
				if point := find(ctx, p); point != "" {
					found = append(found, point)
				}
			}
			return found
		}
		stores, disks := points(rp.failingStores()), points(rp.disksOfWaitingVMs())
		both := slices.Concat(stores, disks)
		slices.Sort(both)
		var all []peer.Unmounted
		for _, point := range slices.Compact(both) {
			all = append(all, peer.Unmounted{Point: point, Store: slices.Contains(stores, point), Disks: slices.Contains(disks, point)})
		}
		rp.unmounted.Store(&all)
	}
}

// Unmounted returns the mount points that this host needs and lacks. The caller must not modify them.
func (rp *Reporter) Unmounted() []peer.Unmounted {
	if all := rp.unmounted.Load(); all != nil {
		return *all
	}
	return nil
}

// failingStores returns the paths of the directory stores that this host cannot use.
func (rp *Reporter) failingStores() (paths []string) {
	snaps, done := rp.d.Heartbeats.BorrowSnapshots()
	defer done()
	for _, s := range rp.d.Config.Current().Heartbeat.Stores {
		fails := func(snap storagebeat.Snapshot) bool { return snap.Store == s.Name && snap.Health.Problem != "" }
		if s.Type == storagebeat.TypeDir && slices.ContainsFunc(snaps, fails) {
			paths = append(paths, s.Path)
		}
	}
	return paths
}

// disksOfWaitingVMs returns one image from each shared directory that a VM needs in order to start here now.
func (rp *Reporter) disksOfWaitingVMs() (paths []string) {
	seen := map[string]bool{}
	rp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if vm.Phase == ledger.PhaseOwned || vm.Desired != ledger.DesiredRunning {
				continue
			}
			if allowed := s.PolicyOf(vm).AllowedHosts; len(allowed) > 0 && !slices.Contains(allowed, rp.d.Host) {
				continue
			}
			for _, image := range sharedImages(&vm.Facts.Needs) {
				if dir := path.Dir(image); !seen[dir] {
					seen[dir], paths = true, append(paths, image)
				}
			}
		}
	})
	return paths
}

// sharedImages lists a VM's files on shared file systems. It also searches needs.Writes, because only that list
// has the paths of storage pool volumes.
func sharedImages(needs *haven.VMNeeds) (paths []string) {
	add := func(name, id string) {
		if fileid.Shared(id) && fileid.FileSystem(id) != "" {
			paths = append(paths, name)
		}
	}
	for _, need := range needs.Host {
		if need.Kind == haven.NeedDisk {
			add(need.Name, need.Value)
		}
	}
	for _, disk := range needs.Writes {
		add(disk.Name, disk.ID)
	}
	return paths
}
