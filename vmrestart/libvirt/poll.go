package libvirt

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// cachedInventory is a cached inventory, with the change markers that were read just before it.
type cachedInventory struct {
	inv           haven.Inventory
	changeMarkers changeMarkers
	at            time.Time
}

// changeMarkers are values that are cheap to read, and change when the inventory does.
type changeMarkers struct {
	hints int
	// active holds the sorted IDs of the active domains. Each start gets a new ID.
	active []int32
	// dirs holds the modification times of libvirt's directories. libvirt replaces a file there whenever a
	// domain's state, job or definition changes.
	dirs [4]time.Time
}

func (m changeMarkers) equal(other changeMarkers) bool {
	return m.hints == other.hints && m.dirs == other.dirs && slices.Equal(m.active, other.active)
}

const (
	// mtimeResolution exceeds the resolution of file timestamps. Two changes within it may get the same time.
	mtimeResolution = time.Second
	// maxActiveDomains is REMOTE_DOMAIN_LIST_MAX of libvirt's protocol.
	maxActiveDomains = 16384
)

// Poll is a cheaper Inventory for periodic callers, which must not modify the result. It reuses the
// last inventory for up to [Options.DefinitionAge] if the same domains are active, libvirt's files are
// unchanged, no event has arrived, and no VM process has started or ended. During that time it can
// miss an existing process that has become a VM without libvirt. So Inventory is used to confirm to
// the master that a VM is absent.
func (c *Client) Poll(ctx context.Context) (haven.Inventory, error) {
	begun := time.Now()
	now, reliable := c.readMarkers(ctx)
	last := c.polled.Load()
	recent := last != nil && begun.Sub(last.at) < c.opts.DefinitionAge
	if reliable && recent && now.equal(last.changeMarkers) && c.procs.Unchanged(ctx, last.inv.Processes) {
		return last.inv, nil
	}
	c.polled.Store(nil)
	inv, err := c.readInventory(ctx)
	if reliable && inv.Complete && !slices.ContainsFunc(inv.VMs, changing) {
		c.polled.Store(&cachedInventory{inv, now, begun})
	}
	return inv, err
}

// changing reports whether a VM may be in transition between two states.
func changing(vm haven.VMInfo) bool {
	return vm.State != haven.VMShutOff && vm.State != haven.VMCrashed && !activeAndStable(&vm)
}

// activeAndStable reports whether a VM is active and in a state that does not end by itself.
func activeAndStable(vm *haven.VMInfo) bool {
	return vm.State == haven.VMRunning || (vm.State == haven.VMPaused && vm.StateClass() != haven.ClassMoving && vm.Reason != "starting-up")
}

// readMarkers reads the change markers, and reports whether they are certain to show the next change.
func (c *Client) readMarkers(ctx context.Context) (s changeMarkers, reliable bool) {
	c.mu.Lock()
	s.hints = c.changeCount
	c.mu.Unlock()
	for i, dir := range []string{c.opts.StateDir, c.opts.ConfigDir, filepath.Join(c.opts.ConfigDir, "autostart"), c.opts.SaveDir} {
		if info, err := os.Stat(dir); err == nil {
			s.dirs[i] = info.ModTime()
		}
		if time.Since(s.dirs[i]).Abs() < mtimeResolution {
			return s, false
		}
	}
	if s.dirs[0].IsZero() || s.dirs[1].IsZero() { // libvirt creates the other two on demand.
		return s, false
	}
	active, err := call(ctx, c.inventory, "list active domains", func(_ context.Context, l *lv.Libvirt) ([]int32, error) {
		return l.ConnectListDomains(maxActiveDomains)
	})
	slices.Sort(active)
	s.active = active
	return s, err == nil
}
