package lockcheck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// A storage lease expires when the host loses the master and every store. Its VMs must have lost their disks by
// then anyway, or the lease would stall VMs that run without it (P12). So each NFS server with disks of this host's
// VMs must hold a store. And the master finds a disk's server by its name, so no link may lead to another mount (P2).

// linksTimeout bounds the resolution of symbolic links.
const linksTimeout = 5 * time.Second

// layoutCheck is the state of checkLayout.
type layoutCheck struct {
	due   schedule
	disks []string // of the last check that could follow the links
	done  bool     // there was such a check
}

// WhyNoLease returns why this host's NFS mounts rule out a storage lease, or "".
func (c *Checker) WhyNoLease() string {
	if why := c.whyNoLease.Load(); why != nil {
		return *why
	}
	return "its NFS mounts have not been checked yet"
}

// checkLayout updates the result of WhyNoLease if that is due.
func (c *Checker) checkLayout(ctx context.Context, t *layoutCheck, mounts []doctor.Mount) {
	cfg := c.d.Config.Current()
	if !cfg.Fencing.Lease || c.d.NFS == nil {
		return
	}
	var stores []string
	for _, s := range cfg.Heartbeat.Stores {
		if s.Path != "" {
			stores = append(stores, s.Path)
		}
	}
	c.checkPaths(ctx, t, mounts, c.disksOnNFS(), stores)
}

// checkPaths is checkLayout for the given paths. While the storage hangs or the host is busy, the last result stays,
// unless there is a new disk.
func (c *Checker) checkPaths(ctx context.Context, t *layoutCheck, mounts []doctor.Mount, disks, stores []string) {
	isNew := func(disk string) bool { return !slices.Contains(t.disks, disk) }
	unchecked := false
	t.due.runIfDue(func() (repeatSoon bool) {
		links, err := c.d.NFS.followLinks(ctx, slices.Concat(disks, stores))
		switch {
		case err == nil:
			t.disks, t.done = disks, true
			c.whyNoLease.Store(new(whyLayoutForbidsLease(mounts, disks, stores, links)))
		case !t.done || slices.ContainsFunc(disks, isNew):
			unchecked = true
			c.whyNoLease.Store(new("the paths of its disks and stores cannot be checked; check its storage"))
		}
		return err != nil
	}, mounts, disks, stores)
	if unchecked { // The host has no lease until the next attempt succeeds.
		t.due.next = time.Now().Add(linksTimeout)
	}
}

// disksOnNFS returns the images on NFS that this host's active VMs use, also the unprotected ones.
func (c *Checker) disksOnNFS() (paths []string) {
	inv, _, _, _ := c.d.Inventory.Get()
	for _, w := range slices.Concat(inv.Writers, inv.BackingFiles) {
		if fileid.OnNFS(w.Disk.ID) {
			paths = append(paths, w.Disk.Name)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func (n *NFS) followLinks(ctx context.Context, paths []string) (map[string]string, error) {
	if n.FollowLinks == nil {
		return map[string]string{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, linksTimeout)
	defer cancel()
	return n.FollowLinks(ctx, paths)
}

// whyLayoutForbidsLease checks where disks and stores are among the NFS mounts. links has the paths' targets.
func whyLayoutForbidsLease(mounts []doctor.Mount, disks, stores []string, links map[string]string) string {
	hasStore := map[string]bool{}
	for _, store := range stores {
		hasStore[serverOf(nearestMount(mounts, cmp.Or(links[store], store)))] = true
	}
	for _, disk := range disks {
		named, actual := nearestMount(mounts, disk), nearestMount(mounts, cmp.Or(links[disk], disk))
		switch {
		case actual.Point == "": // The disk is no longer there.
		case named.Point != "" && named.Point != actual.Point:
			return fmt.Sprintf("a link leads from %s to the NFS mount %s; give the VM the real path", disk, actual.Point)
		case !hasStore[serverOf(actual)]:
			return fmt.Sprintf("the NFS server %s has disks of its VMs in %s, but no store; add a store there", serverOf(actual), actual.Point)
		}
	}
	return ""
}

// nearestMount returns the mount at or above a path, or the zero value.
func nearestMount(mounts []doctor.Mount, path string) (nearest doctor.Mount) {
	for _, m := range mounts {
		if strings.HasPrefix(path+"/", m.Point+"/") && len(m.Point) >= len(nearest.Point) {
			nearest = m
		}
	}
	return nearest
}

func serverOf(m doctor.Mount) string {
	for _, option := range m.Options {
		if address, ok := strings.CutPrefix(option, "addr="); ok {
			return address
		}
	}
	return ""
}
