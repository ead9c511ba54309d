package system

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// realDisks finds a VM's disks in its libvirt definition, and reads them through this host's mounts.
type realDisks struct {
	*diskwatch.Reader
	// searches has its own child processes, so that a large directory delays no check of a single disk.
	searches *diskwatch.Reader
}

// Rest ends the idle child processes, and reports whether none remains.
func (d realDisks) Rest() bool {
	rested := d.searches.Rest()
	return d.Reader.Rest() && rested
}

func (r Real) openDisks(timeout func() time.Duration, closers *[]func() error) (realDisks, error) {
	reader, err := diskwatch.NewReader(r.StoreChild, timeout)
	if err != nil {
		return realDisks{}, fmt.Errorf("set up disk activity: %w", err)
	}
	searches, err := diskwatch.NewReader(r.StoreChild, timeout)
	if err != nil {
		return realDisks{}, fmt.Errorf("set up the search for overlays: %w", err)
	}
	*closers = append(*closers, reader.Close, searches.Close)
	return realDisks{reader, searches}, nil
}

// Written lists the places that a VM may write to.
func (realDisks) Written(xml []byte) ([]diskwatch.Disk, error) {
	id, places, err := libvirt.WrittenBy(xml)
	if err != nil {
		return nil, err
	}
	disks := make([]diskwatch.Disk, 0, len(places))
	for _, p := range places {
		disks = append(disks, diskwatch.Disk{VM: id, Path: p.Path, Layer: p.Layer, Blind: p.Blind})
	}
	return disks, nil
}

// probeChildTimeout bounds the reading of one disk before a start. Most callers wait less.
const probeChildTimeout = 30 * time.Second

// childProber reads VM disks in a child process.
type childProber struct{ child *storagebeat.Child }

func (p childProber) ReadProbe(ctx context.Context, path string) error {
	_, err := p.child.ReadProbe(ctx, path)
	return err
}
