package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

const (
	// storageCalls is how many storage pools are worked on at once.
	storageCalls = 2
	// storageLimit is how long the work on one pool is waited for. A start may have to
	// mount a file system or log in to a target.
	storageLimit = 20 * time.Second
	// storageHold is how long a call about a hung pool keeps its connection. Giving up
	// would not free libvirt's worker, and the next call would take another one (P8).
	storageHold = 12 * time.Hour
)

// poolUse is what a definition needs of one storage pool.
type poolUse struct {
	name    string
	volumes []string
	// needed says that the VM cannot start without the pool; required lists the volumes
	// for which that holds.
	needed   bool
	required []string
}

// poolCall is a call about a storage pool that has not ended.
type poolCall struct {
	deadline time.Time
	done     chan struct{}
}

// PreparePools starts the inactive storage pools that a definition uses, and refreshes a
// pool in which one of its volumes is not known. A pool is used if a disk names it, or if
// its directory holds a file of a disk or one of the given files, such as backing files that
// the definition does not name.
//
// It waits 20 seconds at most for a pool, and not at all for one that is known to hang.
// An error does not mean that the VM cannot start: the check of its disks decides that.
func (h Hypervisor) PreparePools(ctx context.Context, xml []byte, files ...string) error {
	s, err := domxml.NewSplicer(string(xml))
	if err != nil {
		return &Error{Op: "prepare storage pools", Kind: ErrUnsuitable, Err: err}
	}
	return h.preparePools(ctx, usedPools(s.Root, h.PoolDirs(), files...))
}

// PrepareStorage is like [Hypervisor.PreparePools], for the pools that hold the given files and volumes.
func (c *Client) PrepareStorage(ctx context.Context, files []string, volumes []Volume) error {
	uses := usedPools(nil, c.PoolDirs(), files...)
	for _, v := range volumes {
		uses = append(uses, &poolUse{name: v.Pool, volumes: []string{v.Name}, needed: true})
	}
	return c.preparePools(ctx, uses)
}

func (c *Client) preparePools(ctx context.Context, uses []*poolUse) error {
	var errs []error
	for _, use := range uses {
		err := c.preparePool(ctx, use)
		if lostDaemon(err) { // The storage daemon restarted. The next connection reaches the new one.
			err = c.preparePool(ctx, use)
		}
		errs = append(errs, WrapCallError("prepare storage pool "+use.name, err))
	}
	return errors.Join(errs...)
}

// PoolDir is a defined storage pool and its target directory.
type PoolDir struct{ Name, Dir string }

// PoolDirs reads the defined pools from libvirt's files, outer directories first. A list
// from libvirt would wait for every pool, including one that hangs.
func (c *Client) PoolDirs() []PoolDir {
	dir := filepath.Join(filepath.Dir(c.opts.ConfigDir), "storage")
	entries, _ := os.ReadDir(dir) // It is missing until a pool is defined.
	var pools []PoolDir
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".xml" {
			continue
		}
		xml, _ := os.ReadFile(filepath.Join(dir, e.Name())) // libvirt skips an unreadable one too.
		if name, target := poolTarget(string(xml)); target != "" {
			pools = append(pools, PoolDir{name, target})
		}
	}
	slices.SortFunc(pools, func(a, b PoolDir) int { return cmp.Compare(a.Dir, b.Dir) })
	return pools
}

// poolTarget returns the name and target directory of a pool's definition, if it has one.
func poolTarget(xml string) (name, dir string) {
	var p libvirtxml.StoragePool
	if err := p.Unmarshal(xml); err != nil || p.Target == nil || !filepath.IsAbs(p.Target.Path) {
		return "", ""
	}
	return p.Name, filepath.Clean(p.Target.Path)
}

// usedPools lists the pools of a domain's disks and their backing images.
func usedPools(domain *domxml.Node, pools []PoolDir, files ...string) []*poolUse {
	var uses []*poolUse
	use := func(name string, needed bool) *poolUse {
		i := slices.IndexFunc(uses, func(u *poolUse) bool { return u.name == name })
		if i < 0 {
			i, uses = len(uses), append(uses, &poolUse{name: name})
		}
		uses[i].needed = uses[i].needed || needed
		return uses[i]
	}
	useFile := func(file string, needed bool) {
		for _, p := range pools {
			if strings.HasPrefix(filepath.Clean(file), strings.TrimSuffix(p.Dir, "/")+"/") {
				use(p.Name, needed)
			}
		}
	}
	for _, file := range files {
		useFile(file, true)
	}
	for _, disk := range domain.Child("devices").All("disk") {
		needed := !domxml.RemovableDrive(disk) && disk.Child("source").Attr("startupPolicy") != "optional"
		for layer := disk; layer != nil; layer = layer.Child("backingStore") {
			source := layer.Child("source")
			useFile(source.Attr("file"), needed)
			if name, volume := source.Attr("pool"), source.Attr("volume"); name != "" {
				u := use(name, needed)
				if u.volumes = append(u.volumes, volume); needed {
					u.required = append(u.required, volume)
				}
			}
		}
	}
	return uses
}

// preparePool makes one pool ready. There is at most one call for each pool in libvirt.
func (c *Client) preparePool(ctx context.Context, use *poolUse) error {
	ctx, cancel := context.WithTimeout(ctx, storageLimit)
	defer cancel()
	end, err := c.lockStoragePool(ctx, use.name)
	if err != nil {
		return err
	}
	_, err = callThen(ctx, c.storage, "prepare storage pool "+use.name, func(_ context.Context, l *lv.Libvirt) (struct{}, error) {
		return struct{}{}, readyPool(l, use)
	}, end)
	return err
}

// lockStoragePool waits until no other call is about the pool. end must be called when the
// caller's own call has ended.
func (c *Client) lockStoragePool(ctx context.Context, name string) (end func(), err error) {
	for {
		c.mu.Lock()
		other, busy := c.preparing[name]
		var hung []string
		for pool, call := range c.preparing {
			if time.Now().After(call.deadline) {
				hung = append(hung, pool)
			}
		}
		mine := poolCall{time.Now().Add(storageLimit), make(chan struct{})}
		if !busy && len(hung) < storageCalls {
			c.preparing[name] = mine
		}
		c.mu.Unlock()
		switch {
		case slices.Contains(hung, name), len(hung) >= storageCalls:
			slices.Sort(hung)
			return nil, fmt.Errorf("%w: libvirt has not answered about storage pool %s; check its storage", haven.ErrUnavailable, strings.Join(hung, ", "))
		case !busy:
			return func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				delete(c.preparing, name)
				close(mine.done)
			}, nil
		}
		select {
		case <-other.done:
		case <-time.After(time.Until(other.deadline)):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: libvirt is still busy with the pool", haven.ErrUnavailable)
		}
	}
}

func readyPool(l *lv.Libvirt, use *poolUse) error {
	p, err := l.StoragePoolLookupByName(use.name)
	if HasErrorCode(err, lv.ErrNoStoragePool) && !use.needed {
		return nil
	}
	if err != nil {
		return err
	}
	active, err := l.StoragePoolIsActive(p)
	if err != nil {
		return err
	}
	fresh := active == 0
	if fresh {
		if err := l.StoragePoolCreate(p, 0); err != nil {
			// Somebody else may have started it meanwhile.
			if active, _ := l.StoragePoolIsActive(p); active == 0 {
				return err
			}
		}
	}
	for _, volume := range use.volumes {
		_, err := l.StorageVolLookupByName(p, volume)
		if HasErrorCode(err, lv.ErrNoStorageVol) && !fresh {
			if err := l.StoragePoolRefresh(p, 0); err != nil {
				return err
			}
			fresh = true
			_, err = l.StorageVolLookupByName(p, volume)
		}
		if err != nil && (!HasErrorCode(err, lv.ErrNoStorageVol) || slices.Contains(use.required, volume)) {
			return err
		}
	}
	return nil
}
