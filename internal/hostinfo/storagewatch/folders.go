package storagewatch

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
)

// The pauses between two rehearsals of the search in one directory.
const (
	rehearseEvery = 5 * time.Minute
	// rehearseFailingEvery is short, so that an operator soon sees the effect of a fix.
	rehearseFailingEvery = time.Minute
	// rehearseAgainAfter applies if the next rehearsal has something to learn or to confirm.
	rehearseAgainAfter = 2 * time.Second
)

const (
	// untestedAfter is how long a directory may go without a first result before that is reported.
	untestedAfter = time.Minute
	// rehearsalTimeout is for storage that stops answering. A rehearsal that makes progress ends sooner by itself.
	rehearsalTimeout = 30 * time.Second
)

// Folder is a directory with disks to which VMs write.
type Folder struct {
	Path    string                `json:"path"`
	Outlook overlaysearch.Outlook `json:"outlook"`
}

// Rehearser is an [overlaysearch.Finder].
type Rehearser interface {
	Rehearse(ctx context.Context, dir string, disks []string) (overlaysearch.Outlook, error)
}

// rehearsals has the state of each directory. Watcher.mu guards it.
type rehearsals struct {
	rehearser Rehearser
	rest      func() bool
	folders   map[string]*folderState
	running   bool
}

type folderState struct {
	// disks are the names from the latest Check that had the directory, at askedAt. working is set if its storage was OK.
	disks   []string
	askedAt time.Time
	working bool
	// addedAt is when a Check first had it.
	addedAt time.Time
	// outlook is empty until there is a result. One slow rehearsal is none, and sets slowBefore.
	outlook    overlaysearch.Outlook
	slowBefore bool
	dueAt      time.Time
}

// RehearseSearches makes Check report on the search for newer overlays. The rehearsals run in the background, one at
// a time, and rest is called after each round of them. It must be called before the first Check.
func (w *Watcher) RehearseSearches(r Rehearser, rest func() bool) {
	w.rehearsals = &rehearsals{rehearser: r, rest: rest, folders: map[string]*folderState{}}
}

// addFolders notes the directories of a result's writable disks, and adds those with a problem to it. The caller
// holds mu.
func (w *Watcher) addFolders(r *Result, disks []Disk) {
	if w.rehearsals == nil || r.Mount == "" || r.State == Missing {
		return
	}
	names := map[string][]string{}
	for _, i := range r.Disks {
		if disks[i].Write {
			dir := path.Dir(disks[i].Path)
			names[dir] = append(names[dir], path.Base(disks[i].Path))
		}
	}
	now := time.Now()
	for _, dir := range slices.Sorted(maps.Keys(names)) {
		f := w.rehearsals.folders[dir]
		if f == nil {
			f = &folderState{addedAt: now}
			w.rehearsals.folders[dir] = f
		}
		f.disks, f.askedAt = names[dir], now
		f.working = r.State == OK
		if !f.working && f.outlook == "" {
			f.addedAt = now // The fault of the storage is reported instead.
		}
		if outlook, bad := f.problem(now); bad {
			r.Folders = append(r.Folders, Folder{Path: dir, Outlook: outlook})
		}
	}
}

func (f *folderState) problem(now time.Time) (_ overlaysearch.Outlook, bad bool) {
	if f.outlook == "" {
		return overlaysearch.Untested, now.Sub(f.addedAt) >= untestedAfter
	}
	return f.outlook, f.outlook == overlaysearch.TooSlow || f.outlook == overlaysearch.Denied
}

// beginRehearsals starts a round for the directories that are due, unless one is running. The caller holds mu.
func (w *Watcher) beginRehearsals() {
	rs := w.rehearsals
	if rs == nil || rs.running || w.ctx.Err() != nil {
		return
	}
	now := time.Now()
	maps.DeleteFunc(rs.folders, func(_ string, f *folderState) bool { return now.Sub(f.askedAt) > inUseFor })
	due := map[string][]string{}
	for dir, f := range rs.folders {
		if f.working && !now.Before(f.dueAt) {
			due[dir] = f.disks
		}
	}
	if len(due) > 0 {
		rs.running = true
		w.running.Go(func() { w.rehearse(due) })
	}
}

func (w *Watcher) rehearse(due map[string][]string) {
	rs := w.rehearsals
	for _, dir := range slices.Sorted(maps.Keys(due)) {
		ctx, cancel := context.WithTimeout(w.ctx, rehearsalTimeout)
		outlook, err := rs.rehearser.Rehearse(ctx, dir, due[dir])
		cancel()
		if err != nil { // A search would not have finished either.
			outlook = overlaysearch.TooSlow
		}
		w.mu.Lock()
		rs.folders[dir].record(outlook, time.Now()) // None is deleted during a round.
		w.mu.Unlock()
	}
	rs.rest()
	w.mu.Lock()
	defer w.mu.Unlock()
	rs.running = false
}

func (f *folderState) record(outlook overlaysearch.Outlook, now time.Time) {
	slow := outlook == overlaysearch.TooSlow
	unconfirmed := slow && !f.slowBefore
	f.slowBefore = slow
	if !unconfirmed {
		f.outlook = outlook
	}
	switch {
	case unconfirmed, outlook == overlaysearch.Learning:
		f.dueAt = now.Add(rehearseAgainAfter)
	case outlook == overlaysearch.Finishes:
		f.dueAt = now.Add(rehearseEvery)
	default:
		f.dueAt = now.Add(rehearseFailingEvery)
	}
}
