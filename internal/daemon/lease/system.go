package lease

import (
	"io/fs"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// PinFile is where the agent pins the kernel's map that holds the State.
const PinFile = "/sys/fs/bpf/haven_lease"

// pageSize is the size of that map's value.
const pageSize = 4096

// This fails to compile when State outgrows the map.
const _ = pageSize - unsafe.Sizeof(State{})

// StateIn returns the State in the mapped memory of the kernel's map, or nil if page is nil.
func StateIn(page []byte) *State {
	if page == nil {
		return nil
	}
	return (*State)(unsafe.Pointer(&page[0]))
}

// Follow returns a function that returns the pinned State, or nil. It needs no capability since Linux 5.19. The
// function costs one stat while the pin stays the same, and is safe for concurrent use.
func Follow() func() *State { return (&follower{path: PinFile}).current }

type follower struct {
	path string

	mu    sync.Mutex
	pin   fs.FileInfo
	state *State // never unmapped, because callers may still use it
}

func (f *follower) current() *State {
	f.mu.Lock()
	defer f.mu.Unlock()
	pin, err := os.Lstat(f.path)
	if err == nil && os.SameFile(pin, f.pin) {
		return f.state
	}
	var page []byte
	if err == nil {
		page, err = mapPinned(f.path)
	}
	switch {
	case err == nil:
		f.pin, f.state = pin, StateIn(page)
	case f.state != nil && f.state.InForce():
		// The kernel obeys the deadline also without the pin, so somebody must go on extending it.
	default:
		f.pin, f.state = nil, nil
	}
	return f.state
}

// mapPinned maps the value of a pinned map. It makes the system call itself, because an eBPF library would add
// much code to the helper.
func mapPinned(path string) ([]byte, error) {
	name, err := unix.BytePtrFromString(path)
	if err != nil {
		return nil, err
	}
	// The start of union bpf_attr for BPF_OBJ_GET.
	attr := struct {
		path      *byte
		fd, flags uint32
	}{path: name}
	fd, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_OBJ_GET, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
	if errno != 0 {
		return nil, errno
	}
	defer func() { _ = unix.Close(int(fd)) }()
	return unix.Mmap(int(fd), 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}
