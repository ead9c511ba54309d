package sim

import (
	"context"
	"slices"
	"strings"
)

// DelayMounts keeps the mount points of a host empty, as when it boots before its NAS, or lets its
// mounts arrive. It covers all stores, and the datastores that are no block devices. Begin it before
// the host has booted: a mount that is in use does not vanish.
func (c *Cluster) DelayMounts(h *Host, late bool) {
	c.recordFault(late, h, "its mount points are empty")
	wasLate := !c.datastores[0].mounted(h)
	all := slices.Clone(c.stores)
	for _, d := range c.datastores {
		if !d.Block {
			all = append(all, d.access)
		}
	}
	for _, s := range all {
		if late {
			s.set(h.ID, StoreUnmounted)
		} else if s.fault(h.ID) == StoreUnmounted {
			s.set(h.ID, "")
		}
	}
	if wasLate && !late && (h.Up() || h.helperUp()) { // Otherwise the end of its boot does this.
		h.mountWhenRunning(h.Boot())
	}
}

func (d *datastore) mounted(h *Host) bool { return d.access.fault(h.ID) != StoreUnmounted }

// Unmounted returns the empty mount point of a store or a disk, or "".
func (f files) Unmounted(_ context.Context, path string) string {
	h := f.l.h
	for _, s := range h.c.stores {
		if !strings.HasSuffix(path, "/"+s.name) {
			continue
		}
		if s.fault(h.ID) != StoreUnmounted {
			return ""
		}
		if i := slices.IndexFunc(h.c.datastores, func(d *datastore) bool { return d.access == s }); i >= 0 {
			return h.c.datastores[i].dir
		}
		return path
	}
	if d := h.c.datastoreAt(path); !d.Block && !d.mounted(h) {
		return d.dir
	}
	return ""
}
