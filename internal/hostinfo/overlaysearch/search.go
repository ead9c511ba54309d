package overlaysearch

import (
	"cmp"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/sys/imagechain"
)

// smallFolder is the most files that are examined all at once, so that there is no time to save.
const smallFolder = imagechain.Readers

// search is one caller's work on one directory. The methods that take a folder need its turn.
type search struct {
	begun time.Time
	limit time.Duration
	// freshSince is the time from which a listing or finding counts, and tolerance is as in Query.
	freshSince time.Time
	tolerance  time.Duration
	// oldest is the earliest modification time of a file that could be a wanted overlay.
	oldest int64
	// disks, stems and ids are of the disks whose overlays are wanted.
	disks, stems map[string]bool
	ids          map[imagechain.ID]bool
	// rehearsal is set if it only measures and learns; see Finder.Rehearse.
	rehearsal bool
	spent     effort
}

func newSearch(q Query, disks []imagechain.Chain, freshSince time.Time, limit time.Duration) *search {
	s := &search{
		begun: time.Now(), limit: limit, freshSince: freshSince, tolerance: q.Tolerance, oldest: math.MaxInt64,
		disks: map[string]bool{}, stems: map[string]bool{}, ids: map[imagechain.ID]bool{},
	}
	for _, disk := range disks {
		s.oldest = min(s.oldest, disk.Modified-int64(q.Older))
		s.disks[filepath.Base(disk.Path)] = true
		s.stems[stem(disk.Path)] = true
		s.ids[disk.ID] = true
	}
	return s
}

// stem is what the name of an image shares with those that libvirt gives its overlays: it replaces the extension
// with the name of the snapshot.
func stem(path string) string { return strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)) }

// namedLikeADisk reports whether a file is so likely an overlay that nothing is taken from earlier findings.
func (s *search) namedLikeADisk(name string) bool { return s.stems[stem(name)] }

// pending returns the files that the search has yet to examine, the likeliest overlays first.
func (s *search) pending(fo *folder) []string {
	if s.rehearsal && len(fo.names) <= smallFolder {
		return nil
	}
	var likely, unseen, recent, others []string
	for _, name := range fo.names {
		r, seen := fo.files[name]
		switch {
		case s.disks[name], s.isDoneWith(fo, name, r):
		case s.namedLikeADisk(name), s.isOverlay(r):
			likely = append(likely, name)
		case !seen:
			unseen = append(unseen, name)
		case s.needsHeaderOf(r):
			recent = append(recent, name)
		default:
			others = append(others, name)
		}
	}
	return slices.Concat(likely, unseen, recent, others)
}

// isDoneWith reports whether a file's record is all that the search can get. A file that has just hung is not
// tried again.
func (s *search) isDoneWith(fo *folder, name string, r record) bool {
	since := s.freshSince
	switch {
	case s.namedLikeADisk(name):
		since = s.begun
	case len(fo.names) > smallFolder && !s.isOverlay(r):
		since = since.Add(-s.tolerance)
	}
	if r.at.Before(since) {
		return false
	}
	return s.rehearsal || r.Followed || !s.needsHeaderOf(r)
}

func (s *search) isOverlay(r record) bool {
	return slices.ContainsFunc(r.Below, func(id imagechain.ID) bool { return s.ids[id] })
}

func (s *search) needsHeaderOf(r record) bool {
	return r.Version != (imagechain.Version{}) && r.Version.Modified >= s.oldest
}

// missed counts the files about which the search has learned too little.
func (s *search) missed(fo *folder) int {
	missed := len(s.pending(fo))
	for name, r := range fo.files {
		if r.Unanswered && !s.disks[name] && s.isDoneWith(fo, name, r) {
			missed++
		}
	}
	return missed
}

// overlaysOf returns the overlays of a disk among the files that the search is done with.
func (s *search) overlaysOf(fo *folder, disk imagechain.Chain, older time.Duration) (found []imagechain.Image) {
	for name, r := range fo.files {
		format := "qcow2"
		switch {
		case slices.Contains(r.Below, disk.ID):
		case r.Denied && stem(name) == stem(disk.Path): // Not even its owner may read the header.
			format = ""
		default:
			continue
		}
		recent := r.Version.Modified >= disk.Modified-int64(older)
		if recent && r.Version.ID != disk.ID && s.isDoneWith(fo, name, r) {
			found = append(found, imagechain.Image{Path: filepath.Join(fo.dir, name), Format: format, Modified: r.Version.Modified})
		}
	}
	slices.SortFunc(found, func(a, b imagechain.Image) int {
		return cmp.Or(cmp.Compare(b.Modified, a.Modified), cmp.Compare(a.Path, b.Path))
	})
	return found[:min(len(found), maxOverlays)]
}
