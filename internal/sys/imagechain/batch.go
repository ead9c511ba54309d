package imagechain

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// Readers is how many files are examined at once. An NFS 4.1 client has as many requests in flight by default.
	Readers = 64
	// BatchTime is how long Examine begins with further files, and then how long it waits for those under way.
	BatchTime = 500 * time.Millisecond
)

// Version changes when a file is written or replaced, unless that happens within one tick of the storage's clock.
// Versions are only compared for equality.
type Version struct {
	ID   ID
	Size uint64
	// Modified can be set back, and Changed cannot.
	Modified, Changed int64
}

// Known is a file to examine, with what an earlier examination found.
type Known struct {
	Name    string
	Version Version
	// Header is nil unless it is certain to be that of Version.
	Header *Header
}

// Batch asks for the backing files of some files in a directory.
type Batch struct {
	Dir string
	// Files are examined in this order.
	Files []Known
	// Since is a modification time. Older files are not opened.
	Since int64
	// OnlyResting leaves a file closed if it has changed from its known version, as the image of a running VM has.
	// No backing files are followed.
	OnlyResting bool
}

// Finding is what Examine found out about one file.
type Finding struct {
	// Unanswered is set if the storage failed or did not answer in time. The other fields are then empty.
	Unanswered bool
	// Version is zero unless it is a regular file that is long enough for an image.
	Version Version
	// Opened is set if the storage was asked for its header. Header is nil unless that is known.
	Opened bool
	Header *Header
	// Followed is set if Below and Denied are valid. Below lists its backing files, and Denied is set if neither root nor
	// their owners may read all of them.
	Followed bool
	Below    []ID
	Denied   bool
}

// Findings is the result of a Batch.
type Findings struct {
	// Files has a Finding for each of the first files of the batch. There was no time to begin the others.
	Files []Finding
	Took  time.Duration
}

// List returns the names in a directory, sorted, without those of directories.
func List(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// Examine returns within twice BatchTime. A file that hangs does not hide the others; its reader ends with the process.
func Examine(files Files, b Batch) Findings {
	r := newReader(files)
	for _, known := range b.Files {
		r.known[filepath.Join(b.Dir, known.Name)] = known
	}
	begun := time.Now()
	found := make([]atomic.Pointer[Finding], len(b.Files))
	var taken atomic.Int64
	var readers sync.WaitGroup
	for range min(Readers, len(b.Files)) {
		readers.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(found)); i = taken.Add(1) - 1 {
				found[i].Store(new(r.examine(b, b.Files[i])))
				if time.Since(begun) >= BatchTime {
					return
				}
			}
		})
	}
	done := make(chan struct{})
	go func() {
		readers.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(2 * BatchTime):
	}
	all := make([]Finding, min(taken.Load(), int64(len(found))))
	for i := range all {
		all[i].Unanswered = true
		if f := found[i].Load(); f != nil {
			all[i] = *f
		}
	}
	return Findings{Files: all, Took: time.Since(begun)}
}

func (r *reader) examine(b Batch, known Known) Finding {
	f, err := r.stat(filepath.Join(b.Dir, known.Name), "qcow2")
	if err != nil || !f.hasHeader() {
		return Finding{Unanswered: errors.Is(err, syscall.EIO)}
	}
	found := Finding{Version: f.version(), Header: r.knownHeader(f)}
	if f.Modified < b.Since || (b.OnlyResting && found.Version != known.Version) {
		return found
	}
	found.Opened = found.Header == nil
	h, err := r.header(f)
	if err == nil {
		found.Header = &h
	}
	if !b.OnlyResting {
		var below []file
		below, err = r.backingFiles(f)
		found.Followed, found.Denied = true, errors.Is(err, fs.ErrPermission)
		for _, backing := range below {
			found.Below = append(found.Below, backing.id())
		}
	}
	if errors.Is(err, syscall.EIO) && len(found.Below) == 0 {
		return Finding{Unanswered: true}
	}
	return found
}
