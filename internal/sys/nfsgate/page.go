package nfsgate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// pageSize is the size of the shared memory. Every version must be able to use the map of every other.
const pageSize = 4096

// page is the map with the deadline.
type page struct {
	array  *ebpf.Map
	memory []byte
	pinned fs.FileInfo // the pin that this process has made
}

func pageSpec() *ebpf.MapSpec {
	return &ebpf.MapSpec{Name: objectName, Type: ebpf.Array, KeySize: 4, ValueSize: pageSize, MaxEntries: 1, Flags: unix.BPF_F_MMAPABLE}
}

// mapPage maps m, and closes it if that fails. Nothing unmaps it, because other goroutines keep pointers into it.
func mapPage(m *ebpf.Map) (*page, error) {
	if err := pageSpec().Compatible(m); err != nil {
		_ = m.Close()
		return nil, fmt.Errorf("the existing map is not that of a storage lease: %w", err)
	}
	memory, err := unix.Mmap(m.FD(), 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		_ = m.Close()
		return nil, fmt.Errorf("map the deadline into memory: %w", err)
	}
	return &page{array: m, memory: memory}, nil
}

// pinnedMap returns the map that is pinned at path, or nil if this process can see no pin.
func pinnedMap(path string) (*ebpf.Map, error) {
	if _, err := os.Lstat(path); invisible(err) {
		return nil, nil
	}
	m, err := ebpf.LoadPinnedMap(path, nil)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return m, nil
}

// invisible reports whether err means that something does not exist, or that this process may not look for it.
func invisible(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
}

// pinAt makes path refer to the page. It replaces another pin in one step, so that a reader always finds one.
func (p *page) pinAt(path string) error {
	if now, err := os.Lstat(path); err == nil && os.SameFile(now, p.pinned) {
		return nil
	}
	// A map remembers its pin, and would try to move it. A clone has none.
	clone, err := p.array.Clone()
	if err != nil {
		return err
	}
	defer func() { _ = clone.Close() }()
	next := path + "_new" // The BPF file system allows no dot in a name.
	_ = os.Remove(next)   // A crash may have left it.
	if err := clone.Pin(next); err != nil {
		return fmt.Errorf("pin the map at %s: %w", path, err)
	}
	if err := os.Rename(next, path); err != nil {
		return errors.Join(err, os.Remove(next))
	}
	p.pinned, err = os.Lstat(path)
	return err
}
