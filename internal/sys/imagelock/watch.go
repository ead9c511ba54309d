package imagelock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// roundLimit is how long a check waits for slow mounts. Their results come with a later check.
const roundLimit = time.Second

// Watched is a file on shared storage that a QEMU on this host has open.
type Watched struct {
	Path string
	// Mount is the mount point above Path. A mount that hangs does not delay the others.
	Mount string
	// PID is that of QEMU.
	PID int
	// UID and GID are what libvirt made the file's owner, or zero if it did not.
	UID, GID int
}

// Taken is a file that was given to root while its VM ran.
type Taken struct {
	Watched
	// Error is empty if the file has its owner again.
	Error string
}

// Watch gives the files of running VMs back to their owners, in one child process. It is not safe for concurrent
// use.
type Watch struct {
	children *Children
	child    *child // nil while there is nothing to watch
}

// NewWatch returns a Watch. It starts no process yet.
func (c *Children) NewWatch() *Watch { return &Watch{children: c} }

// Check reads the owners of the files, and returns those that it has found to be taken.
func (w *Watch) Check(ctx context.Context, files []Watched) (taken []Taken, err error) {
	if len(files) == 0 {
		w.Close()
		return nil, nil
	}
	if w.child == nil {
		if w.child, err = w.children.start(opWatch, nil); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, w.child.kill)() // That also ends a write to a child that does not read.
	var a answer
	if err = json.NewEncoder(w.child.input).Encode(files); err == nil {
		a, err = w.child.next(ctx)
	}
	if err != nil {
		w.Close()
	}
	return a.Taken, err
}

// Close ends the child process.
func (w *Watch) Close() {
	if w.child != nil {
		w.child.kill()
		w.child = nil
	}
}

// ownerID is the user and the group that own a file.
type ownerID struct{ uid, gid int }

// mountWatch is what the child knows about the watched files on one mount.
type mountWatch struct {
	point  string
	owners map[Watched]ownerID // the last owner other than root
	failed map[Watched]bool    // the file belongs to root, and could not be given back
	taken  []Taken             // the result of the last check
}

// serveWatch answers each list of files from [Watch.Check].
func serveWatch(in io.Reader, out io.Writer) error {
	requests := json.NewDecoder(in)
	idle := map[string]mountWatch{}
	busy := map[string]bool{}
	done := make(chan mountWatch)
	for {
		var files []Watched
		if err := requests.Decode(&files); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		byMount := map[string][]Watched{}
		for _, file := range files {
			byMount[file.Mount] = append(byMount[file.Mount], file)
		}
		for point, files := range byMount {
			if !busy[point] {
				busy[point] = true
				last := idle[point]
				go func() { done <- last.check(point, files) }() // It ends with the process at the latest.
			}
		}
		clear(idle)
		var a answer
		limit := time.After(roundLimit)
		for waiting := true; waiting && len(busy) > 0; {
			select {
			case m := <-done:
				delete(busy, m.point)
				idle[m.point] = m
				a.Taken = append(a.Taken, m.taken...)
			case <-limit:
				waiting = false
			}
		}
		if err := json.NewEncoder(out).Encode(a); err != nil {
			return err
		}
	}
}

// check reads the owner of each file, gives back those that were taken, and returns the new state.
func (m mountWatch) check(point string, files []Watched) mountWatch {
	next := mountWatch{point: point, owners: map[Watched]ownerID{}, failed: map[Watched]bool{}}
	for _, file := range files {
		rightful, seen := m.owners[file]
		now, err := readOwner(file.Path)
		if err == nil && now != (ownerID{}) {
			next.owners[file] = now
			continue
		}
		if seen {
			next.owners[file] = rightful
		} else {
			rightful = ownerID{file.UID, file.GID}
		}
		next.failed[file] = m.failed[file]
		if err != nil || rightful == (ownerID{}) {
			continue
		}
		if !seen && m.failed[file] { // libvirt could not change its owner either.
			continue
		}
		given, err := giveBack(file, rightful)
		next.failed[file] = err != nil
		neverOwned := !seen && (errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EINVAL))
		switch {
		case given:
			next.taken = append(next.taken, Taken{Watched: file})
		case err != nil && !neverOwned && !m.failed[file]:
			next.taken = append(next.taken, Taken{Watched: file, Error: err.Error()})
		}
	}
	return next
}

// readOwner asks the storage. It does not ask for the file's times, for which NFS would first write out dirty pages.
func readOwner(path string) (ownerID, error) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, unix.STATX_UID|unix.STATX_GID, &st)
	return ownerID{int(st.Uid), int(st.Gid)}, err
}

// giveBack changes the owner of a file that belongs to root, unless QEMU has closed it. libvirt rightly gives a file
// to root after QEMU has ended or the disk was detached, so this must be tested after the owner was read.
//
// Whoever can write to the image's directory can put a symbolic link in its place. So the file is looked up once,
// and is changed only if it is a regular file on the watched mount.
func giveBack(file Watched, to ownerID) (given bool, err error) {
	fd, err := unix.Open(file.Path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, nil
	}
	defer func() { _ = unix.Close(fd) }() // Nothing was written through it.
	path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil || !isRootsFileOn(fd, file.Mount) || !hasOpen(file.PID, path) {
		return false, nil
	}
	if err := unix.Fchownat(fd, "", to.uid, to.gid, unix.AT_EMPTY_PATH); err != nil {
		return false, &fs.PathError{Op: "chown", Path: path, Err: err}
	}
	if isRootsFileOn(fd, file.Mount) { // SMB without Unix extensions accepts a new owner, and ignores it.
		return false, &fs.PathError{Op: "chown", Path: path, Err: fs.ErrPermission}
	}
	return true, nil
}

// isRootsFileOn reports whether fd is a regular file of root's, on the file system that is mounted at a point.
func isRootsFileOn(fd int, point string) bool {
	var file, mount unix.Statx_t
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_TYPE|unix.STATX_UID|unix.STATX_GID, &file) != nil {
		return false
	}
	if unix.Statx(unix.AT_FDCWD, point, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &mount) != nil {
		return false
	}
	isRegular := file.Mode&unix.S_IFMT == unix.S_IFREG
	isRoots := file.Uid == 0 && file.Gid == 0
	isOnMount := file.Dev_major == mount.Dev_major && file.Dev_minor == mount.Dev_minor
	return isRegular && isRoots && isOnMount
}

// hasOpen reads only links in /proc, and so touches none of the process's files.
func hasOpen(pid int, path string) bool {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	fds, _ := os.ReadDir(dir) // It is missing if the process has ended.
	for _, fd := range fds {
		if target, _ := os.Readlink(filepath.Join(dir, fd.Name())); target == path {
			return true
		}
	}
	return false
}
