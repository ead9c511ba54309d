// Package overlaysearch finds the qcow2 overlays of disks in their directories (P10).
//
// Nothing leads from an image to its overlays, so a search asks the storage for the attributes of every file in the
// directory, and reads the headers of those that are recent enough. Two things keep that fast: all disks and all
// concurrent searches share the work on a directory, and a header is not read again while its file is unchanged.
package overlaysearch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	// StartLimit is how long the search of one directory may delay the start of a VM.
	StartLimit = 3 * time.Second
	// shareFor is how long the searches with one Query.After use each other's findings.
	shareFor = 5 * time.Second
	// forgetAfter is how long the headers of a directory are kept without a search or rehearsal.
	forgetAfter = 20 * time.Minute
	maxOverlays = 64
)

// Storage runs the functions of package imagechain without blocking past its context.
type Storage interface {
	ListImages(ctx context.Context, dir string) ([]string, error)
	ExamineImages(ctx context.Context, b imagechain.Batch) (imagechain.Findings, error)
}

// Query asks for the overlays of some disks.
type Query struct {
	Disks []imagechain.Chain
	// Older is how long before its disk an overlay may have been modified.
	Older time.Duration
	// After, if set, names a past event since which the disks have not been in use. Whatever was found since the
	// first query with that name is recent enough. Otherwise only findings since this call are.
	After string
	// Tolerance accepts older findings about the unrelated files of a large directory. It suits only a caller for which
	// a missed overlay is harmless.
	Tolerance time.Duration
}

// Result answers a Query.
type Result struct {
	// Overlays lists, by the path of a disk, the images that are based on it, directly or not, newest first. A guest's
	// raw disk can pose as one.
	Overlays map[string][]imagechain.Image
	// Unfinished has a clause for each directory that may hold more.
	Unfinished []string
}

// Finder searches the directories of one host. It is safe for concurrent use.
type Finder struct {
	storage Storage

	mu        sync.Mutex
	folders   map[string]*folder
	firstSeen map[string]time.Time // of each recent Query.After
	cleanedAt time.Time
}

// New returns a Finder that knows nothing yet.
func New(storage Storage) *Finder {
	return &Finder{storage: storage, folders: map[string]*folder{}, firstSeen: map[string]time.Time{}}
}

// Overlays searches the directories of the disks that are regular files. It fails if the storage does not answer at
// all, and then also returns what it has found. It gives each directory StartLimit, or less if ctx ends soon.
func (f *Finder) Overlays(ctx context.Context, q Query) (Result, error) {
	byDir := map[string][]imagechain.Chain{}
	for _, disk := range q.Disks {
		if disk.ID != (imagechain.ID{}) {
			dir := filepath.Dir(disk.Path)
			byDir[dir] = append(byDir[dir], disk)
		}
	}
	result := Result{Overlays: map[string][]imagechain.Image{}}
	freshSince := f.freshSince(q.After)
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		s := newSearch(q, byDir[dir], freshSince, limitIn(ctx))
		fo := f.folder(dir)
		err := fo.run(ctx, f.storage, s, func() {
			for _, disk := range byDir[dir] {
				result.Overlays[disk.Path] = s.overlaysOf(fo, disk, q.Older)
			}
			if missed := s.missed(fo); missed > 0 {
				why := fmt.Sprintf("%d of the %d files in %s could not be read in time", missed, len(fo.names), dir)
				result.Unfinished = append(result.Unfinished, why)
			}
		})
		switch {
		case errors.Is(err, fs.ErrPermission):
			result.Unfinished = append(result.Unfinished, "root may not list "+dir)
		case errors.Is(err, storagebeat.ErrStuck): // One hung file must not keep the VMs of every directory down (P12).
			result.Unfinished = append(result.Unfinished, "an earlier search still hangs, so "+dir+" was not searched")
		case err != nil:
			return result, fmt.Errorf("search %s: %w", dir, err)
		}
	}
	return result, nil
}

// limitIn returns for how long a search may begin batches. It leaves time for the last one, and for the caller's
// other work.
func limitIn(ctx context.Context) time.Duration {
	deadline, bounded := ctx.Deadline()
	if !bounded {
		return StartLimit
	}
	return min(StartLimit, (time.Until(deadline)-2*imagechain.BatchTime)/2)
}

// freshSince returns the time from which findings count for a query.
func (f *Finder) freshSince(after string) time.Time {
	now := time.Now()
	if after == "" {
		return now
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.firstSeen, func(_ string, at time.Time) bool { return now.Sub(at) > shareFor })
	f.firstSeen[after] = cmp.Or(f.firstSeen[after], now)
	return f.firstSeen[after]
}

func (f *Finder) folder(dir string) *folder {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if now.Sub(f.cleanedAt) > forgetAfter {
		maps.DeleteFunc(f.folders, func(_ string, fo *folder) bool { return now.Sub(fo.usedAt) > forgetAfter })
		f.cleanedAt = now
	}
	if f.folders[dir] == nil {
		f.folders[dir] = newFolder(dir)
	}
	f.folders[dir].usedAt = now
	return f.folders[dir]
}
