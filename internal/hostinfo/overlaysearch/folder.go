package overlaysearch

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/sys/imagechain"
)

const (
	// coarsestTick is the longest step of a file server's timestamps.
	coarsestTick = 2 * time.Second
	// maxBatch keeps a batch within one message to a child process.
	maxBatch = 4096
)

// folder is what is known about one directory.
type folder struct {
	dir    string
	usedAt time.Time // guarded by Finder.mu

	// turn holds a token while a search lists the directory or examines a batch. It guards the fields below.
	turn     chan struct{}
	listedAt time.Time // when the listing began
	names    []string
	files    map[string]record // of the names that were ever examined
}

// record is the latest finding about a file. Its Header is nil unless it is certain to be that of its Version.
type record struct {
	imagechain.Finding
	// at is when the examination began. The finding is no older.
	at time.Time
	// versionSeenAt is when this Version was first returned. The file has had it at least since then.
	versionSeenAt time.Time
}

func newFolder(dir string) *folder {
	return &folder{dir: dir, turn: make(chan struct{}, 1)}
}

// run examines batches for a search until it needs no more or its time is up. Other searches take their turns in
// between, and each uses what the others have found. conclude is called once, during a turn, unless the directory
// cannot be listed.
func (fo *folder) run(ctx context.Context, storage Storage, s *search, conclude func()) error {
	for {
		select {
		case fo.turn <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		done, err := fo.step(ctx, storage, s, conclude)
		<-fo.turn
		if done {
			return err
		}
	}
}

// step is one turn. However long a search has waited, it gets one batch, which begins with the likeliest files.
func (fo *folder) step(ctx context.Context, storage Storage, s *search, conclude func()) (done bool, err error) {
	if fo.listedAt.Before(s.freshSince) {
		if err = fo.list(ctx, storage, s); err != nil {
			return true, err
		}
	}
	pending := s.pending(fo)
	if len(pending) > 0 {
		err = fo.examine(ctx, storage, s, pending[:min(len(pending), maxBatch)])
		pending = s.pending(fo)
	}
	if err == nil && len(pending) > 0 && time.Since(s.begun) < s.limit {
		return false, nil
	}
	conclude()
	return true, err
}

func (fo *folder) list(ctx context.Context, storage Storage, s *search) error {
	begun := time.Now()
	names, err := storage.ListImages(ctx, fo.dir)
	if err != nil {
		return err
	}
	s.spent.listing = time.Since(begun)
	files := make(map[string]record, len(names))
	for _, name := range names {
		if r, found := fo.files[name]; found {
			files[name] = r
		}
	}
	fo.listedAt, fo.names, fo.files = begun, names, files
	return nil
}

func (fo *folder) examine(ctx context.Context, storage Storage, s *search, names []string) error {
	begun := time.Now()
	b := imagechain.Batch{Dir: fo.dir, Since: s.oldest, OnlyResting: s.rehearsal}
	for _, name := range names {
		known := imagechain.Known{Name: name}
		if r := fo.files[name]; r.settledBy(begun) && !s.namedLikeADisk(name) {
			known.Version, known.Header = r.Version, r.Header
		}
		b.Files = append(b.Files, known)
	}
	found, err := storage.ExamineImages(ctx, b)
	if err != nil {
		return err
	}
	s.spent.add(found)
	ended := time.Now()
	for i, finding := range found.Files[:min(len(found.Files), len(names))] {
		fo.files[names[i]] = fo.files[names[i]].after(finding, begun, ended)
	}
	return nil
}

// settledBy reports whether the tick in which the file got its version was over at some time. From then on, any
// write gives it another version. This compares no clocks of two machines.
func (r record) settledBy(at time.Time) bool {
	return !r.versionSeenAt.IsZero() && at.Sub(r.versionSeenAt) >= coarsestTick
}

// after returns the record that follows from an examination.
func (r record) after(found imagechain.Finding, begun, ended time.Time) record {
	next := record{Finding: found, at: begun, versionSeenAt: r.versionSeenAt}
	if found.Version != r.Version {
		next.versionSeenAt = ended
	}
	if !next.settledBy(begun) {
		next.Header = nil
	}
	return next
}
