package firmware

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// Stamp tells cheaply whether firmware state may have changed. Take it before Capture:
// as long as later stamps are equal to it, the captured state is current.
type Stamp struct {
	location Location
	files    [4]fileStamp // the variables, the TPM's path and its permanent files
	// unsettled is when the stamp was taken, if a file had just been written. A further
	// write could get the same file time, so such a stamp equals no other.
	unsettled int64
}

type fileStamp struct {
	remote        bool
	inode         uint64
	size, changed int64
}

func stampOf(info fs.FileInfo) fileStamp {
	f := fileStamp{size: info.Size()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		f.inode, f.changed = st.Ino, st.Ctim.Nano()
	}
	return f
}

// timeResolution is a bound on the resolution of the file's times.
func (f fileStamp) timeResolution() time.Duration {
	if f.changed%int64(time.Second) == 0 {
		return 2 * time.Second
	}
	return 25 * time.Millisecond // over two timer ticks
}

// Stamp returns the current stamp, with at most four stat calls. Parts on shared storage
// are not looked at: their stamp never changes.
func (s *Store) Stamp(l Location) Stamp {
	stamp, now := Stamp{location: l}, time.Now()
	look := func(i int, path string) {
		if info, err := os.Stat(path); err == nil {
			f := stampOf(info)
			if stamp.files[i] = f; now.Sub(time.Unix(0, f.changed)).Abs() < f.timeResolution() {
				stamp.unsettled = now.UnixNano()
			}
		}
	}
	for i, path := range []string{l.NVRAM, l.TPMDir} {
		if path == "" {
			continue
		}
		if stamp.files[i].remote = s.recentlyRemote(path, now); !stamp.files[i].remote {
			look(i, path)
		}
	}
	if stamp.files[1].inode != 0 {
		for i, name := range permanentFiles() {
			look(2+i, filepath.Join(l.TPMDir, name))
		}
	}
	return stamp
}

// recentPaths caches which paths are on shared storage, so that Stamp need not read the mount table and resolve
// each path on every call.
type recentPaths struct {
	mu       sync.Mutex
	since    time.Time
	isRemote func(path string) bool
	remote   map[string]bool
}

// recentFor is how long Stamp may not notice a new mount.
const recentFor = 10 * time.Second

func (s *Store) recentlyRemote(path string, now time.Time) bool {
	r := &s.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.remote == nil || now.Sub(r.since) > recentFor {
		mounts, err := s.readMounts()
		if err != nil {
			return true // The stamp changes, and Capture reports the error.
		}
		r.since, r.isRemote, r.remote = now, mounts.Remote, map[string]bool{}
	}
	remote, known := r.remote[path]
	if !known {
		remote = r.isRemote(path)
		r.remote[path] = remote
	}
	return remote
}
