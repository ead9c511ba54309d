// Package mountpoint compares what this host has mounted with what it should mount. It reads only
// local file systems, and mounts nothing.
package mountpoint

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// findTimeout bounds the wait for a local disk that hangs.
const findTimeout = 2 * time.Second

// Finder finds mount points on which nothing is mounted. It is safe for concurrent use.
type Finder struct {
	root fs.FS
	busy chan struct{} // holds a token during a search, so that a hung disk blocks one goroutine
}

// NewFinder returns a Finder that reads the mount table, fstab and mount units below root, normally "/".
func NewFinder(root string) *Finder {
	return &Finder{root: os.DirFS(root), busy: make(chan struct{}, 1)}
}

// Configured returns the mount point above an absolute path that is configured and not mounted, or "".
func (f *Finder) Configured(ctx context.Context, path string) string {
	return f.find(ctx, func(mounts fileid.Mounts) string { return f.configured(mounts, path) })
}

// Unmounted is like Configured, for a path that is known to belong on shared storage. An empty local
// directory above it then also counts, because a script or a storage pool may do the mounting.
func (f *Finder) Unmounted(ctx context.Context, path string) string {
	return f.find(ctx, func(mounts fileid.Mounts) string {
		if point := f.configured(mounts, path); point != "" || mounts.Remote(path) {
			return point
		}
		resolved, mounted, _ := mounts.Locate(path)
		return emptyParent(resolved, mounted)
	})
}

// find returns the result of search, or "" if there is none in time.
func (f *Finder) find(ctx context.Context, search func(fileid.Mounts) string) string {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	select {
	case f.busy <- struct{}{}:
	case <-ctx.Done():
		return ""
	}
	found := make(chan string, 1)
	go func() {
		defer func() { <-f.busy }()
		defer close(found)
		if mounts := readMounts(f.root); len(mounts) > 0 {
			found <- search(mounts)
		}
	}()
	select {
	case point := <-found:
		return point
	case <-ctx.Done():
		return ""
	}
}

func (f *Finder) configured(mounts fileid.Mounts, path string) (point string) {
	resolved, mounted, id := mounts.Locate(path)
	onlyTrigger := slices.ContainsFunc(mounts, func(m mountinfo.Mount) bool { return m.ID == id && m.Type == "autofs" })
	for _, e := range readEntries(f.root, mounts) {
		missing := len(e.point) > len(mounted) || (e.point == mounted && onlyTrigger)
		if missing && within(resolved, e.point) && len(e.point) > len(point) {
			point = e.point
		}
	}
	return point
}

// emptyParent returns the nearest directory above path that exists, if it is empty and below top.
func emptyParent(path, top string) string {
	for dir := filepath.Dir(path); dir != top && dir != "/"; dir = filepath.Dir(dir) {
		d, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			_, err = d.Readdirnames(1)
			_ = d.Close() // It was only read.
		}
		if errors.Is(err, io.EOF) {
			return dir
		}
		break
	}
	return ""
}

func within(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }

func readMounts(root fs.FS) fileid.Mounts {
	return fileid.ParseMounts(readText(root, "proc/self/mountinfo"))
}

// readText returns "" for a file that cannot be read.
func readText(root fs.FS, name string) string {
	data, _ := fs.ReadFile(root, name)
	return string(data)
}
