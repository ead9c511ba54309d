package report

import (
	"context"
	"path"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/storagebeat"
)

const mountsInterval = 5 * time.Second

// MountFaults are the mount points that this host needs and cannot use.
type MountFaults struct{ Unmounted, Stale []peer.Unmounted }

// WatchMounts keeps the result of MountFaults up to date until ctx ends. find returns the mount point above a path
// on which nothing is mounted, or "". It is called only for failing heartbeat stores, and for the disks of VMs
// that are waiting to be started.
func (rp *Reporter) WatchMounts(ctx context.Context, find func(ctx context.Context, path string) string, storage *storagewatch.Watcher) {
	unmounted := func(paths []string) (points []string) {
		for _, p := range paths {
			if point := find(ctx, p); point != "" {
				points = append(points, point)
			}
		}
		return points
	}
	for sleep.For(ctx, mountsInterval) {
		failing := rp.dirStores(func(h storagebeat.Health) bool { return h.Problem != "" })
		var staleStores []string
		for _, s := range storage.StorageOf(ctx, rp.dirStores(func(h storagebeat.Health) bool { return h.StaleMount })) {
			if s.Name != "/" { // Otherwise the stale mount has been removed since the store was read.
				staleStores = append(staleStores, s.Name)
			}
		}
		rp.mountFaults.Store(&MountFaults{
			Unmounted: mergePoints(unmounted(failing), unmounted(rp.disksOfWaitingVMs())),
			Stale:     mergePoints(staleStores, storage.StaleMounts(ctx)),
		})
	}
}

// mergePoints lists each mount point of stores and disks once, sorted.
func mergePoints(stores, disks []string) (all []peer.Unmounted) {
	both := slices.Concat(stores, disks)
	slices.Sort(both)
	for _, point := range slices.Compact(both) {
		all = append(all, peer.Unmounted{Point: point, Store: slices.Contains(stores, point), Disks: slices.Contains(disks, point)})
	}
	return all
}

// MountFaults returns the latest result of WatchMounts. The caller must not modify it.
func (rp *Reporter) MountFaults() MountFaults {
	if faults := rp.mountFaults.Load(); faults != nil {
		return *faults
	}
	return MountFaults{}
}

// dirStores returns the paths of the directory stores whose health matches.
func (rp *Reporter) dirStores(matches func(storagebeat.Health) bool) (paths []string) {
	snaps, done := rp.d.Heartbeats.BorrowSnapshots()
	defer done()
	for _, s := range rp.d.Config.Current().Heartbeat.Stores {
		wanted := func(snap storagebeat.Snapshot) bool { return snap.Store == s.Name && matches(snap.Health) }
		if s.Type == storagebeat.TypeDir && slices.ContainsFunc(snaps, wanted) {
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
