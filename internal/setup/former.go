package setup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

const (
	// removedFile is written to the data directory by an agent whose host was removed.
	removedFile = "removed"
	// formerPrefix begins the names of the directories that hold a former cluster's files.
	formerPrefix = "former-"
)

// removed reports whether this host knows that it was removed from its cluster.
func (l layout) removed() bool { return exists(l.data(removedFile)) }

// retire stops the services of a host that was removed from its cluster, and moves that
// cluster's files into subdirectories. The marker goes last, so the next run finishes an
// interrupted one.
func (h *Host) retire(ctx context.Context, more ...string) error {
	l := h.layout()
	if err := h.stopServices(ctx); err != nil {
		return err
	}
	if !l.removed() {
		if err := writeFile(l.data(removedFile), nil, 0o600); err != nil {
			return err
		}
	}
	data, err := l.clusterData()
	if err != nil {
		return err
	}
	name := formerPrefix + h.Now().UTC().Format("20060102-150405")
	paths := append(append(l.hostFiles(), more...), data...)
	for _, path := range append(paths, l.data(removedFile)) {
		if !exists(path) {
			continue
		}
		dir := filepath.Join(filepath.Dir(path), name)
		if err = os.MkdirAll(dir, 0o700); err == nil {
			err = os.Rename(path, filepath.Join(dir, filepath.Base(path)))
		}
		if err != nil {
			return fmt.Errorf("cannot move the previous cluster's files aside: %w", err)
		}
	}
	h.Progress(fmt.Sprintf("Moved the files of the earlier installation to %s and %s.", l.file(name), l.data(name)))
	return nil
}
