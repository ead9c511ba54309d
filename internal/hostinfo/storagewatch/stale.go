package storagewatch

import (
	"context"
	"errors"
	"syscall"
	"time"
)

// staleFor is how long StaleMounts relies on a probe. The master asks for one every few seconds.
const staleFor = 30 * time.Second

// StaleMounts returns the mount points whose latest probe failed with a stale file handle, in no order.
// It starts no probe. A mount that has been replaced since is left out.
func (w *Watcher) StaleMounts(ctx context.Context) (points []string) {
	var stale []Storage
	var paths []string
	w.mu.Lock()
	for storage, p := range w.probes {
		if errors.Is(p.err, syscall.ESTALE) && time.Since(p.begun) < staleFor {
			stale, paths = append(stale, storage), append(paths, storage.Name)
		}
	}
	w.mu.Unlock()
	for i, now := range w.StorageOf(ctx, paths) {
		if now == stale[i] {
			points = append(points, now.Name)
		}
	}
	return points
}

// StorageOf returns the storage of each path without touching it, or nothing if that takes too long.
func (w *Watcher) StorageOf(ctx context.Context, paths []string) (all []Storage) {
	if len(paths) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	disks := make([]Disk, len(paths))
	for i, path := range paths {
		disks[i].Path = path
	}
	places, _ := w.host.Locate(ctx, disks) // There are none after an error.
	for _, place := range places {
		all = append(all, place.Storage)
	}
	return all
}
