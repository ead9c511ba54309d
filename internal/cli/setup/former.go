package setup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// removedFile is written to the data directory by an agent whose host was removed.
	removedFile = "removed"
	// formerPrefix begins the names of the directories that hold a former cluster's files.
	formerPrefix = "former-"
	// bootGateFile is the boot gate's list of VMs, and asideDir has the definitions that Haven replaced.
	bootGateFile, asideDir = "taken-over.json", "set-aside"
)

// hasRemovedMarker reports whether this host knows that it was removed from its cluster.
func (l layout) hasRemovedMarker() bool { return exists(l.data(removedFile)) }

// retireOldInstallation stops the services of an earlier installation, which may run although its files were
// deleted, and moves the files that it has left aside.
func (h *Host) retireOldInstallation(ctx context.Context, more ...string) error {
	l := h.layout()
	if err := h.stopServices(ctx); err != nil || (!l.hasRemovedMarker() && l.refuseLeftovers(more...) == nil) {
		return err
	}
	dirs, err := h.moveAside(more...)
	if err == nil {
		h.Progress("Moved the files of the earlier installation to " + strings.Join(dirs, " and ") + ".")
	}
	return err
}

// moveAside moves a cluster's files, and the paths in more, into new subdirectories, which it returns.
// The paths in more move first, in reverse order. The configuration, which names the data directory, and
// removedFile move last, so that the next run can finish an interrupted one.
func (h *Host) moveAside(more ...string) (dirs []string, err error) {
	l := h.layout()
	data, err := l.clusterData()
	if err != nil {
		return nil, err
	}
	stamp := formerPrefix + h.Now().UTC().Format("20060102-150405")
	name := stamp
	for n := 2; exists(l.file(name)) || exists(l.data(name)); n++ {
		name = fmt.Sprintf("%s-%d", stamp, n)
	}
	for _, path := range slices.Backward(slices.Concat([]string{l.data(removedFile)}, l.hostFiles(), data, more)) {
		if !exists(path) {
			continue
		}
		// The boot gate's list goes before the marker is written: a removed host owns none of its VMs.
		if path != l.data(bootGateFile) && !l.hasRemovedMarker() {
			if err := writeFile(l.data(removedFile), nil, 0o600); err != nil {
				return nil, err
			}
		}
		dir := filepath.Join(filepath.Dir(path), name)
		if err = os.MkdirAll(dir, 0o700); err == nil {
			err = os.Rename(path, filepath.Join(dir, filepath.Base(path)))
		}
		if err != nil {
			return nil, fmt.Errorf("cannot move the previous cluster's files aside: %w", err)
		}
		dirs = append(dirs, dir)
	}
	slices.Sort(dirs)
	return slices.Compact(dirs), nil
}
