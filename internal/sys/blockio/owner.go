package blockio

import (
	"errors"
	"io/fs"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// AsOwnerIfDenied calls do, which accesses the file at path. If root is denied, as with root_squash, it repeats the
// call as the file's owner. If root cannot see the file, it uses the owner of the directory that hides it.
func AsOwnerIfDenied(path string, do func() error) error {
	denied := do()
	if !errors.Is(denied, fs.ErrPermission) {
		return denied
	}
	for {
		var st unix.Stat_t
		err := unix.Stat(path, &st)
		switch parent := filepath.Dir(path); {
		case err == nil:
			return AsUser(int(st.Uid), int(st.Gid), do)
		case !errors.Is(err, fs.ErrPermission), parent == path:
			return &fs.PathError{Op: "stat", Path: path, Err: err}
		default:
			path = parent
		}
	}
}

// AsUser calls do with the file permissions of another user.
func AsUser(uid, gid int, do func() error) (err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // The thread stays locked, so no other goroutine gets its permissions.
		if unix.Gettid() == unix.Getpid() {
			// A change of the main thread's user would cancel the signal that ends this process with its parent.
			defer runtime.UnlockOSThread()
			err = AsUser(uid, gid, do)
			return
		}
		if err = errors.Join(unix.Setfsgid(gid), unix.Setfsuid(uid)); err == nil {
			err = do()
		}
	}()
	<-done
	return err
}
