package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/storagebeat"
)

// LocateStore completes a store from the place that an operator typed: a mount point, a store's own
// directory, a block device or, with that type, a Ceph pool.
func (h *Host) LocateStore(ctx context.Context, place string, s config.Store) (config.Store, error) {
	s.Name = strings.ToLower(s.Name)
	if s.Type == storagebeat.TypeRados {
		s.Pool, s.Namespace, _ = strings.Cut(place, "/")
		s.Name = cmp.Or(s.Name, "ceph1")
		return s, nil
	}
	usual, err := storeAt(place)
	if err != nil {
		return config.Store{}, err
	}
	s.Name, s.Type, s.Path = cmp.Or(s.Name, usual.Name), cmp.Or(s.Type, usual.Type), filepath.Clean(place)
	if s.Type == storagebeat.TypeDir && filepath.Base(s.Path) != StoreDir {
		if _, err := h.readStore(ctx, s); err != nil {
			s.Path = filepath.Join(s.Path, StoreDir)
		}
	}
	return s, nil
}

// StorePlan describes a further store of a cluster.
type StorePlan struct {
	Store   config.Store
	Cluster string
	// Hosts is the size of the cluster.
	Hosts int
	// AllowLocal accepts a local file system. DryRun only reads.
	AllowLocal, DryRun bool
}

// The number of slots of a block store.
const minSlots, maxSlots = 64, 1024

// PrepareStore creates a store, or takes an unused one of the same cluster, and tests it. A store
// that it has created is deleted again if the test fails.
func (h *Host) PrepareStore(ctx context.Context, p StorePlan) error {
	s := p.Store
	id, err := h.unusedStore(ctx, s, p.Cluster)
	missing := errors.Is(err, storagebeat.ErrNoIdentity)
	if missing {
		err = checkMounted(ctx, s)
	}
	if err != nil || p.DryRun {
		return err
	}
	return h.withStore(s, "", func(c *storagebeat.Child) (err error) {
		if missing {
			o := storagebeat.InitOptions{Cluster: p.Cluster}
			if s.Type == storagebeat.TypeBlock {
				o.Slots = min(max(2*p.Hosts, minSlots), maxSlots)
			}
			if id, err = c.Init(ctx, o); err != nil {
				return notCreated(s, err)
			}
		}
		switch report, failed := c.Check(ctx); {
		case failed != nil:
			err = fmt.Errorf("%s failed its test: %w", s.Location(), failed)
		case report.Local && !p.AllowLocal:
			err = fmt.Errorf("%s is local to this host (%s); mount the shared storage there, or add --force if this host exports it", s.Location(), report.FileSystem)
		}
		if err != nil && missing {
			_ = c.Delete(ctx, id) // If it stays, the next attempt takes it.
		}
		return err
	})
}

// DeleteStore erases a store of a cluster, unless a heartbeat on it still changes after the wait.
func (h *Host) DeleteStore(ctx context.Context, s config.Store, cluster string, wait time.Duration) error {
	id, err := h.unusedStore(ctx, s, cluster)
	for end := time.Now().Add(wait); errors.Is(err, errInUse) && time.Now().Before(end); {
		id, err = h.unusedStore(ctx, s, cluster)
	}
	if errors.Is(err, storagebeat.ErrNoIdentity) {
		return fmt.Errorf("there is no store at %s; check the path, and that the storage is mounted", s.Location())
	} else if err != nil {
		return err
	}
	return h.withStore(s, cluster, func(c *storagebeat.Child) error { return c.Delete(ctx, id) })
}

var errInUse = errors.New("in use")

// unusedStore returns the identity of a store of this cluster on which no heartbeat changes. The name
// alone is not enough: two clusters can have one name, and one store two paths.
func (h *Host) unusedStore(ctx context.Context, s config.Store, cluster string) (storagebeat.Identity, error) {
	found, err := h.readStore(ctx, s)
	id := found.Identity
	switch {
	case err != nil:
		return id, fmt.Errorf("cannot read %s: %w", s.Location(), err)
	case id.Cluster != cluster:
		return id, fmt.Errorf("%s is a store of cluster %s, not %s. If that cluster is gone for good, %s", s.Location(), id.Cluster, cluster, deleteAdvice(s, id.Cluster))
	}
	writer, err := h.activeWriter(ctx, s, func(storagebeat.Entry) bool { return true })
	if err == nil && writer != "" {
		err = fmt.Errorf("%s is %w: %s writes heartbeats to it", s.Location(), errInUse, writer)
	}
	return id, err
}

func deleteAdvice(s config.Store, cluster string) string {
	if s.Type == storagebeat.TypeRados {
		return "delete the store with Ceph's tools"
	}
	return fmt.Sprintf("run: haven store delete %s --cluster %s", plain.ShellQuote(s.Path), plain.ShellQuote(cluster))
}

// A writer is watched for this many of its intervals, and at most for maxWatch.
const watchedIntervals, maxWatch = 3, time.Minute

// activeWriter watches the heartbeats that counts selects, and returns a host whose heartbeat changes, or "".
func (h *Host) activeWriter(ctx context.Context, s config.Store, counts func(storagebeat.Entry) bool) (host string, err error) {
	err = h.withStore(s, "", func(c *storagebeat.Child) error {
		seen := map[string]uint64{}
		var since time.Time
		var watch time.Duration
		for {
			began := time.Now()
			contents, err := c.ReadAll(ctx)
			if err != nil {
				return fmt.Errorf("cannot read %s: %w", s.Location(), err)
			}
			for _, e := range storagebeat.Dump(contents) {
				if e.Heartbeat == nil || !counts(e) {
					continue
				}
				if key := e.Host + "/" + e.Writer; since.IsZero() {
					seen[key], watch = e.Heartbeat.Sequence, max(watch, min(watchedIntervals*e.Heartbeat.Interval, maxWatch))
				} else if seen[key] != e.Heartbeat.Sequence {
					host = e.Host
					return nil
				}
			}
			if since = cmp.Or(since, time.Now()); watch == 0 || began.Sub(since) >= watch {
				return nil
			}
			if !sleep.For(ctx, min(pollInterval, watch)) {
				return ctx.Err()
			}
		}
	})
	return host, err
}
