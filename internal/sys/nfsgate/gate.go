// Package nfsgate is the kernel's side of the storage lease: two eBPF filters that drop traffic after a deadline.
// One is on a cgroup, and drops NFS. The other is on taps, and drops every frame of a guest.
//
// Both read the deadline from a page that processes map: its first int64 is a time on CLOCK_BOOTTIME in
// nanoseconds, or 0 for no deadline. They are attached without a link, so they outlive the process.
package nfsgate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/cilium/ebpf"
)

// nfsPort is always filtered, also before the first mount.
const nfsPort = 2049

// Gate attaches the filters and finds those of earlier processes. It is not safe for concurrent use.
type Gate struct {
	cgroup string
	pin    string

	page   *page
	nfs    *program
	ports  []uint16 // those of nfs, sorted
	guests *program
	taps   tapHook // nil until it is needed
	// filtered are the taps that the last FilterTaps left filtered. It is nil while other devices may have a filter.
	filtered []int
}

// New returns the gate of a cgroup v2 directory. Its page is pinned at the path pin, on a BPF file system.
func New(cgroup, pin string) *Gate { return &Gate{cgroup: cgroup, pin: pin} }

// Find returns the page of an existing gate, or nil. It changes nothing. The memory stays mapped until the
// process ends.
func (g *Gate) Find() ([]byte, error) {
	if g.page != nil {
		return g.page.memory, nil
	}
	// The attached program comes first, because its deadline is the one that counts.
	m, err := attachedMap(g.cgroup)
	if m == nil && err == nil {
		m, err = pinnedMap(g.pin)
	}
	if m == nil {
		return nil, err
	}
	if g.page, err = mapPage(m); err != nil {
		return nil, err
	}
	return g.page.memory, nil
}

// FilterNFS attaches or repairs the NFS filter and the pin, and returns the page. The filter covers port 2049, the
// given ports and those of earlier calls: a connection can outlive its mount.
func (g *Gate) FilterNFS(ports []uint16) ([]byte, error) {
	if err := g.findOrCreatePage(); err != nil {
		return nil, err
	}
	if err := g.page.pinAt(g.pin); err != nil {
		return nil, err
	}
	ports = slices.Concat(ports, g.ports, []uint16{nfsPort})
	slices.Sort(ports)
	if ports = slices.Compact(ports); !slices.Equal(ports, g.ports) {
		loaded, err := load(nfsProgram(g.page.array, ports))
		if err != nil {
			return nil, err
		}
		g.nfs.close()
		g.nfs, g.ports = loaded, ports
	}
	err := onCgroup(g.cgroup, func(h hook) error { return h.ensure(g.nfs) })
	if err != nil {
		return nil, fmt.Errorf("attach the filter to the cgroup %s: %w", g.cgroup, err)
	}
	return g.page.memory, nil
}

func (g *Gate) findOrCreatePage() error {
	if memory, err := g.Find(); memory != nil || err != nil {
		return err
	}
	m, err := ebpf.NewMap(pageSpec())
	if err != nil {
		return fmt.Errorf("create the map: %w", err)
	}
	g.page, err = mapPage(m)
	return err
}

// Remove detaches all filters and deletes the pin, whatever the deadline is. It does nothing if there is no gate.
func (g *Gate) Remove() error {
	if memory, err := g.Find(); memory == nil {
		return err
	}
	// The taps come first: without the other two, no later process would look for their filters.
	if err := g.clearTapsExcept(nil); err != nil {
		return err
	}
	if err := onCgroup(g.cgroup, func(h hook) error { return h.detachExcept(0) }); err != nil {
		return fmt.Errorf("detach the filter from the cgroup %s: %w", g.cgroup, err)
	}
	if err := os.Remove(g.pin); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	g.Close()
	return nil
}

// Close releases this process's descriptors. The filters stay attached.
func (g *Gate) Close() {
	g.nfs.close()
	g.guests.close()
	if g.page != nil {
		_ = g.page.array.Close()
	}
	*g = Gate{cgroup: g.cgroup, pin: g.pin, taps: g.taps}
}
