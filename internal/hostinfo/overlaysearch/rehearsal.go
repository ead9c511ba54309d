package overlaysearch

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/sys/imagechain"
)

const (
	// rehearsalLimit leaves time to read the headers that a search will then not need to.
	rehearsalLimit = 10 * time.Second
	// safeTime is the longest estimate that passes. After a failure, several hosts search at once.
	safeTime = StartLimit * 2 / 3
	// requestsPerOpen are those to open, read and close a file.
	requestsPerOpen = 3
)

// Outlook says whether the search of a directory would finish before a start.
type Outlook string

// The results of a rehearsal.
const (
	Finishes Outlook = "finishes"
	// Learning means that it would finish, and that a second rehearsal would make it faster.
	Learning Outlook = "learning"
	TooSlow  Outlook = "too-slow"
	// Denied means that root may not list the directory.
	Denied Outlook = "denied"
	// Untested stands for a rehearsal whose result is overdue.
	Untested Outlook = "untested"
)

// effort is what a search has asked of the storage.
type effort struct {
	listing, examining time.Duration
	requests           int
}

func (e *effort) add(found imagechain.Findings) {
	e.examining += found.Took
	for _, f := range found.Files {
		e.requests++
		if f.Opened {
			e.requests += requestsPerOpen
		}
	}
}

// Rehearse estimates how long a search for the overlays of some disks, given by their names in dir, would take now.
// It also reads the headers that such a search would need, but only of files that have not changed since the previous
// rehearsal. It opens no file in a small directory.
func (f *Finder) Rehearse(ctx context.Context, dir string, disks []string) (outlook Outlook, err error) {
	fo := f.folder(dir)
	s := newSearch(Query{}, nil, time.Now(), rehearsalLimit)
	s.rehearsal = true
	select {
	case fo.turn <- struct{}{}:
	case <-ctx.Done():
		return "", ctx.Err()
	}
	first := len(fo.files) == 0
	s.noteOldest(fo, disks)
	<-fo.turn
	err = fo.run(ctx, f.storage, s, func() {
		s.noteOldest(fo, disks)
		outlook = s.outlook(fo, disks, first)
	})
	switch {
	case errors.Is(err, fs.ErrPermission):
		return Denied, nil
	case errors.Is(err, fs.ErrNotExist):
		return Finishes, nil
	}
	return outlook, err
}

// noteOldest lowers s.oldest to the latest known modification time of each disk.
func (s *search) noteOldest(fo *folder, disks []string) {
	for _, name := range disks {
		if r := fo.files[name]; r.Version != (imagechain.Version{}) {
			s.oldest = min(s.oldest, r.Version.Modified)
		}
	}
}

func (s *search) outlook(fo *folder, disks []string, first bool) Outlook {
	hasDisk := slices.ContainsFunc(disks, func(name string) bool {
		_, found := slices.BinarySearch(fo.names, name)
		return found
	})
	if !hasDisk || len(fo.names) <= smallFolder {
		return Finishes
	}
	requests, hangs := len(fo.names), false
	for _, r := range fo.files {
		if r.Header == nil && s.needsHeaderOf(r) {
			requests += requestsPerOpen
		}
		hangs = hangs || r.Unanswered
	}
	estimate := s.spent.listing + s.spent.examining*time.Duration(requests)/time.Duration(max(s.spent.requests, 1))
	switch {
	case hangs, estimate > safeTime:
		return TooSlow
	case first:
		return Learning
	}
	return Finishes
}
