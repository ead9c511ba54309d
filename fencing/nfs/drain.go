package nfs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// Drain returns when no write that this machine has queued can succeed after it is
// let back in. Call it on the denied host itself, after its stale VMs have ended.
//
// Killing QEMU is not enough: the kernel keeps sending its writes. But the denial has
// expired the client, and with NFSv4.1 and later the client must open its files again
// before the server answers anything else. That fails while it is denied, and the
// kernel then fails all I/O on those files permanently. Older versions have no such
// point, so Drain refuses them.
func (d *Driver) Drain(ctx context.Context) error {
	mounts, err := d.mounts()
	if err != nil {
		return err
	}
	for _, path := range d.cfg.Paths {
		found := mountsOf(mounts, path)
		if len(found) == 0 {
			return fmt.Errorf("%s is not mounted, so its queued writes cannot be checked; reboot the host", path)
		}
		for _, m := range found {
			if m.version != "" && m.version != "4.1" && m.version != "4.2" {
				return fmt.Errorf("%s uses NFS version %s, where queued writes could arrive after the host is let back in; reboot the host", m.point, m.version)
			}
			if err := d.cfg.Probe(ctx, m.point); err != nil {
				return fmt.Errorf("wait for the server of %s: %w", m.point, err)
			}
		}
	}
	return nil
}

// Refresh must be called on a host after its access is restored. The kernel caches a refusal
// of write access until the file changes, and NFSv3 uses that cache when it opens the file.
func (d *Driver) Refresh(ctx context.Context) error {
	mounts, err := d.mounts()
	if err != nil {
		return err
	}
	for _, path := range d.cfg.Paths {
		if slices.ContainsFunc(mountsOf(mounts, path), func(m mount) bool { return m.version != "" }) {
			return d.cfg.DropCaches(ctx)
		}
	}
	return nil
}

func (d *Driver) mounts() ([]mount, error) {
	if d.cfg.MountInfo == nil || d.cfg.Probe == nil || d.cfg.DropCaches == nil {
		return nil, errors.New("nfs: the driver has no access to this host's mounts")
	}
	text, err := d.cfg.MountInfo()
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	return parseMounts(string(text)), nil
}

// mount is a network file system. version is empty for FUSE, where a process cannot
// end before its writes have been answered.
type mount struct{ point, version string }

// parseMounts returns the NFS and FUSE mounts.
func parseMounts(table string) []mount {
	var all []mount
	for _, entry := range mountinfo.Parse(table) {
		m := mount{point: entry.Point}
		switch {
		case entry.Type == "nfs" || entry.Type == "nfs4":
			m.version = "unknown"
			for _, option := range entry.Options {
				if v, ok := strings.CutPrefix(option, "vers="); ok {
					m.version = v
				}
			}
		case !strings.HasPrefix(entry.Type, "fuse."):
			continue
		}
		all = append(all, m)
	}
	return all
}

// mountsOf returns the mounts that contain path or are below it.
func mountsOf(mounts []mount, path string) []mount {
	within := func(inner, outer string) bool {
		return strings.HasPrefix(inner+"/", strings.TrimSuffix(outer, "/")+"/")
	}
	return slices.DeleteFunc(slices.Clone(mounts), func(m mount) bool { return !within(path, m.point) && !within(m.point, path) })
}
