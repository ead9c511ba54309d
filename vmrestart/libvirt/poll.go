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

// polled is an inventory with the signs that were read right before it.
type polled struct {
	inv   haven.Inventory
	signs signs
	at    time.Time
}

// signs are cheap to read, and change when an inventory does.
type signs struct {
	hints int
	// active are the numbers of the active domains, sorted; each start takes a new one.
	active []int32
	// dirs is when libvirt last changed its directories. It replaces a file by another one
	// whenever a domain's state, job or definition changes.
	dirs [4]time.Time
}

const (
	// stampGrain is more than the grain of a file system's clock: of two changes within
	// it, the time of a file may tell only one.
	stampGrain = time.Second
	// mostActive is REMOTE_DOMAIN_LIST_MAX of libvirt's protocol.
	mostActive = 16384
)

// Poll is Inventory for who asks all the time. It repeats the last one, for reading only,
// while libvirtd answers that the same domains are active, its files are untouched, no
// event came, and no VM process began or ended; and for [Options.DefinitionAge] at most.
// So long it may miss a process that was there before and has become a VM past libvirt.
// A host's answer to the master's question whether it has a VM comes from Inventory.
func (c *Client) Poll(ctx context.Context) (haven.Inventory, error) {
	begun := time.Now()
	now, telling := c.readSigns(ctx)
	if last := c.polled.Load(); telling && last != nil && begun.Sub(last.at) < c.opts.DefinitionAge &&
		now.hints == last.signs.hints && now.dirs == last.signs.dirs && slices.Equal(now.active, last.signs.active) &&
		c.procs.still(ctx, last.inv.Processes) {
		return last.inv, nil
	}
	c.polled.Store(nil)
	inv, err := c.readInventory(ctx)
	if telling && inv.Complete && !slices.ContainsFunc(inv.VMs, changing) {
		c.polled.Store(&polled{inv, now, begun})
	}
	return inv, err
}

// changing says whether a VM is on its way from one state to another, or may be.
func changing(vm haven.VMInfo) bool {
	return vm.State != haven.VMShutOff && vm.State != haven.VMCrashed && !settled(&vm)
}

// settled says whether a VM that is there stays as it is until somebody does something to it.
func settled(vm *haven.VMInfo) bool {
	return vm.State == haven.VMRunning || vm.State == haven.VMPaused && vm.Standing() != haven.StandingMoving && vm.Reason != "starting-up"
}

// readSigns also says whether the next change would show in them.
func (c *Client) readSigns(ctx context.Context) (s signs, telling bool) {
	c.mu.Lock()
	s.hints = c.defsFrom
	c.mu.Unlock()
	for i, dir := range []string{c.opts.StateDir, c.opts.ConfigDir, filepath.Join(c.opts.ConfigDir, "autostart"), c.opts.SaveDir} {
		if info, err := os.Stat(dir); err == nil {
			s.dirs[i] = info.ModTime()
		}
		if time.Since(s.dirs[i]).Abs() < stampGrain {
			return s, false
		}
	}
	if s.dirs[0].IsZero() || s.dirs[1].IsZero() { // The others are made when they are needed.
		return s, false
	}
	active, err := call(ctx, c.inventory, "list active domains", func(_ context.Context, l *lv.Libvirt) ([]int32, error) {
		return l.ConnectListDomains(mostActive)
	})
	slices.Sort(active)
	s.active = active
	return s, err == nil
}
