package minicluster

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// store is one program's way to the heartbeats.
type store interface {
	storagebeat.Device
	storagebeat.HostReader
	storagebeat.Mailer
	io.Closer
}

func (c *Cluster) openStore() (store, error) { return c.storeAt(filepath.Join(c.opts.Dir, "store")) }

func (c *Cluster) storeAt(path string) (store, error) {
	if !c.opts.Childless {
		return c.child(path)
	}
	return inProcess{path, c}, nil
}

// inProcess does what a store's child does, with the same backend. All hosts share one process's
// descriptors, so it keeps no file open, reads all in pieces, and lets few read at the same time.
type inProcess struct {
	path string
	c    *Cluster
}

func (p inProcess) with(do func(storagebeat.Backend) error) error {
	b, err := storagebeat.Dir().Open(storagebeat.OpenOptions{Path: p.path, Cluster: "demo"})
	if err != nil {
		return err
	}
	return errors.Join(do(b), b.Close())
}

func (p inProcess) ReadAll(ctx context.Context) (all storagebeat.Contents, err error) {
	for hosts := range slices.Chunk(p.c.config.Hypervisors(), 32) {
		some, err := p.ReadHosts(ctx, hosts)
		if err != nil {
			return storagebeat.Contents{}, err
		}
		all.Identity, all.Heartbeats, all.Pills = some.Identity, append(all.Heartbeats, some.Heartbeats...), append(all.Pills, some.Pills...)
	}
	return all, nil
}

func (p inProcess) ReadHosts(ctx context.Context, hosts []haven.HostID) (c storagebeat.Contents, err error) {
	select {
	case p.c.readers <- struct{}{}:
		defer func() { <-p.c.readers }()
	case <-ctx.Done():
		return c, ctx.Err()
	}
	err = p.with(func(b storagebeat.Backend) error {
		some, able := b.(storagebeat.HostReader)
		if !able {
			return errors.ErrUnsupported
		}
		c, err = some.ReadHosts(ctx, hosts)
		return err
	})
	return c, err
}

func (p inProcess) Write(ctx context.Context, heartbeat storagebeat.RawHeartbeat) error {
	return p.with(func(b storagebeat.Backend) error { return b.Write(ctx, heartbeat) })
}

func (p inProcess) WritePill(ctx context.Context, pill storagebeat.RawPill) error {
	return p.with(func(b storagebeat.Backend) error { return b.WritePill(ctx, pill) })
}

func (inProcess) Close() error { return nil }
