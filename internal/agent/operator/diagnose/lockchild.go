package diagnose

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

const (
	// lockProbePrefix starts the name of every probe file.
	lockProbePrefix = ".haven-lock-test-"
	// maxLockHoldTime is the longest time for which a child holds its lock.
	maxLockHoldTime = 15 * time.Second
	// The test imitates QEMU, which takes shared locks on single bytes starting at offsets 100 and 200, and
	// looks for other processes' locks with F_OFD_GETLK. One host, the holder, locks lockTestPeers bytes
	// starting at lockedByte. Each other host tries to lock one of those bytes, which should fail, and one
	// byte of the range starting at freeByte, which should succeed.
	lockedByte = 200
	freeByte   = 300
)

// lockJob is what a lock child is asked to do. One of Resolve, Hold and Try is set.
type lockJob struct {
	// Resolve lists paths whose symbolic links are to be followed.
	Resolve []string `json:"resolve,omitempty"`
	// Hold lists directories. The child creates and locks a probe file in the first one that is writable, and
	// removes the file when its standard input closes. Owner, the host's name, is part of the file's name.
	Hold  []string `json:"hold,omitempty"`
	Owner string   `json:"owner,omitempty"`
	// Try is another host's probe file, and Slot selects this host's bytes of it.
	Try  string `json:"try,omitempty"`
	Slot int    `json:"slot,omitempty"`
}

// LockChildMain is the child process of a [LockProber]. It reads one job and writes one
// answer. It blocks for as long as the storage hangs.
func LockChildMain(in io.Reader, out io.Writer) error {
	var job lockJob
	if err := json.NewDecoder(in).Decode(&job); err != nil {
		return fmt.Errorf("read lock job: %w", err)
	}
	answer := json.NewEncoder(out)
	switch {
	case job.Try != "":
		return answer.Encode(tryProbeFile(job.Try, int64(job.Slot)))
	case len(job.Hold) == 0:
		return answer.Encode(resolvePaths(job.Resolve))
	}
	f, err := createProbeFile(job.Hold, job.Owner)
	if err != nil {
		return answer.Encode(peer.LockAnswer{Outcome: doctor.LockUntested, Detail: err.Error()})
	}
	defer func() {
		_ = f.Close() // first, or NFS would keep the file under another name
		_ = os.Remove(f.Name())
	}()
	if _, err := lockBytes(f, unix.F_OFD_SETLK, unix.F_RDLCK, lockedByte, lockTestPeers); err != nil {
		return answer.Encode(peer.LockAnswer{Outcome: doctor.LockBroken, Detail: err.Error()})
	}
	if err := answer.Encode(peer.LockAnswer{File: f.Name()}); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() { // It ends with the input, or with the process.
		_, _ = io.Copy(io.Discard, in)
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(maxLockHoldTime):
	}
	return nil
}

// resolvePaths follows the symbolic links in paths. It leaves out the paths that it cannot resolve.
func resolvePaths(paths []string) peer.LockAnswer {
	a := peer.LockAnswer{Resolved: map[string]string{}}
	for _, path := range paths {
		if target, err := filepath.EvalSymlinks(path); err == nil {
			a.Resolved[path] = target
		}
	}
	return a
}

// createProbeFile makes an empty file. Its name is new each time, so that no other host
// has cached that it does not exist.
func createProbeFile(dirs []string, owner string) (*os.File, error) {
	prefix := lockProbePrefix + owner + "@"
	var failures []string
	for _, dir := range dirs {
		// A host that died during a test left its file behind.
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), prefix) {
				_ = os.Remove(filepath.Join(dir, e.Name()))
			}
		}
		f, err := os.OpenFile(filepath.Join(dir, prefix+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			return f, nil
		}
		failures = append(failures, fmt.Sprintf("%s: %v", dir, errors.Unwrap(err)))
	}
	return nil, fmt.Errorf("no probe file can be written (%s); with root_squash, put a heartbeat store on this mount",
		strings.Join(failures, "; "))
}

// tryProbeFile tests whether another host's lock on a probe file takes effect on this host. It both
// queries the lock (F_OFD_GETLK) and tries to take it (F_OFD_SETLK).
func tryProbeFile(path string, slot int64) peer.LockAnswer {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, os.ErrNotExist) {
		return peer.LockAnswer{Outcome: doctor.LockNotShared}
	}
	if err != nil {
		return peer.LockAnswer{Outcome: doctor.LockUntested, Detail: fmt.Sprintf("the probe file cannot be opened: %v", errors.Unwrap(err))}
	}
	defer f.Close() //nolint:errcheck // nothing was written
	// First check that locking works at all, on a byte that nobody has locked.
	if _, err := lockBytes(f, unix.F_OFD_SETLK, unix.F_WRLCK, freeByte+slot, 1); err != nil {
		return peer.LockAnswer{Outcome: doctor.LockBroken, Detail: err.Error()}
	}
	found, err := lockBytes(f, unix.F_OFD_GETLK, unix.F_WRLCK, lockedByte+slot, 1)
	if err != nil {
		return peer.LockAnswer{Outcome: doctor.LockBroken, Detail: err.Error()}
	}
	_, err = lockBytes(f, unix.F_OFD_SETLK, unix.F_WRLCK, lockedByte+slot, 1)
	return lockOutcome(found != unix.F_UNLCK, err)
}

// lockOutcome combines the results of F_OFD_GETLK and F_OFD_SETLK.
func lockOutcome(reported bool, set error) peer.LockAnswer {
	switch {
	case set == nil:
		return peer.LockAnswer{Outcome: doctor.LockIgnored}
	case !errors.Is(set, unix.EAGAIN) && !errors.Is(set, unix.EACCES):
		return peer.LockAnswer{Outcome: doctor.LockBroken, Detail: set.Error()}
	case reported:
		return peer.LockAnswer{Outcome: doctor.LockSeen}
	default:
		return peer.LockAnswer{Outcome: doctor.LockHidden}
	}
}

// lockBytes runs an fcntl lock command on a range of bytes. For F_OFD_GETLK, the result is the type of the
// conflicting lock, or F_UNLCK if there is none.
func lockBytes(f *os.File, command int, kind int16, offset, length int64) (int16, error) {
	lock := unix.Flock_t{Type: kind, Start: offset, Len: length}
	for {
		if err := unix.FcntlFlock(f.Fd(), command, &lock); !errors.Is(err, unix.EINTR) {
			return lock.Type, err
		}
	}
}
