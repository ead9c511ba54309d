package lockcheck

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// A storage lease expires when the host loses the master and every store. Its VMs must have lost their disks by
// then anyway, or the lease would stall VMs that run without it (P12). So each NFS server with disks of this host's
// VMs must hold a store.

// WhyNoLease returns why this host's NFS servers rule out a storage lease, or "".
func (c *Checker) WhyNoLease() string {
	if why := c.whyNoLease.Load(); why != nil {
		return *why
	}
	return "its NFS mounts have not been checked yet"
}

// checkStoresOnServers updates the result of WhyNoLease if that is due.
func (c *Checker) checkStoresOnServers(ctx context.Context, due *schedule, mounts []doctor.Mount) {
	cfg := c.d.Config.Current()
	if !cfg.Fencing.Lease || c.d.NFS == nil {
		return
	}
	disks := c.disksOnNFS()
	var stores []string
	for _, s := range cfg.Heartbeat.Stores {
		if s.Path != "" {
			stores = append(stores, s.Path+"/.") // It stands for a file in the directory.
		}
	}
	due.runIfDue(func() (repeatSoon bool) {
		withDisks, disksUnresolved := c.d.NFS.Holding(ctx, disks)
		withStores, storesUnresolved := c.d.NFS.Holding(ctx, stores)
		why := whyStoreless(mounts, withDisks, withStores)
		if disksUnresolved {
			why = "the symbolic links to its VMs' disks cannot be followed; check its storage"
		}
		c.whyNoLease.Store(&why)
		return disksUnresolved || storesUnresolved
	}, mounts, disks, stores)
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

// whyStoreless names the first NFS server that has a mount point in withDisks and none in withStores, or returns "".
func whyStoreless(mounts []doctor.Mount, withDisks, withStores []string) string {
	hasStore := map[string]bool{}
	for _, m := range mounts {
		hasStore[serverOf(m)] = hasStore[serverOf(m)] || slices.Contains(withStores, m.Point)
	}
	for _, m := range mounts {
		if slices.Contains(withDisks, m.Point) && !hasStore[serverOf(m)] {
			return fmt.Sprintf("the NFS server %s has disks of its VMs in %s, but no store; add a store there", serverOf(m), m.Point)
		}
	}
	return ""
}

func serverOf(m doctor.Mount) string {
	for _, option := range m.Options {
		if address, ok := strings.CutPrefix(option, "addr="); ok {
			return address
		}
	}
	return ""
}
