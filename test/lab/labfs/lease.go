package labfs

import (
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// leases keeps the locks of a dead host, as an NFS server does until the host's lease
// ends. Each lock belongs to an open file of the export, so a duplicate of that file's
// descriptor keeps the lock after the host's processes are gone.
type leases struct {
	length time.Duration // 0: locks end with the host

	mu      sync.Mutex
	lockers map[*file]bool      // open files that asked for a lock; true once their host is dead
	kept    map[int]*time.Timer // duplicated descriptors, and the timers that close them
}

func newLeases(length time.Duration) *leases {
	return &leases{length: length, lockers: map[*file]bool{}, kept: map[int]*time.Timer{}}
}

// track records that f may hold locks. It returns false if f's host is dead: its
// requests, such as the unlocks of killed processes, never reach a real server.
func (l *leases) track(f *file) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	dead := l.lockers[f]
	l.lockers[f] = dead
	return !dead
}

// forget must be called before f is closed.
func (l *leases) forget(f *file) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.lockers, f)
}

// start keeps all locks that the host holds now for the length of a lease.
func (l *leases) start() error {
	if l.length == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for f, dead := range l.lockers {
		fd, ok := f.LoopbackFile.PassthroughFd()
		if dead || !ok {
			continue
		}
		dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("keep a lock: %w", err)
		}
		l.lockers[f] = true
		var timer *time.Timer
		timer = time.AfterFunc(l.length, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.kept[dup] == timer { // After a drop the number may be another file's.
				l.end(dup)
			}
		})
		l.kept[dup] = timer
	}
	return nil
}

// drop frees the locks of the dead host at once.
func (l *leases) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for fd := range l.kept {
		l.end(fd)
	}
}

// expire frees all locks of the host, dead or alive. Its open files get no new ones.
func (l *leases) expire() {
	l.drop()
	l.mu.Lock()
	defer l.mu.Unlock()
	for f := range l.lockers {
		l.lockers[f] = true
		if fd, ok := f.LoopbackFile.PassthroughFd(); ok {
			unlock(fd)
		}
	}
}

// end frees the locks of one kept descriptor. It unlocks before it closes, because the
// kernel may not have released the dead host's own descriptor yet.
func (l *leases) end(fd int) {
	l.kept[fd].Stop()
	delete(l.kept, fd)
	unlock(fd)
	_ = unix.Close(fd)
}

func unlock(fd int) {
	_ = unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
	_ = unix.Flock(fd, unix.LOCK_UN)
}
