package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/mountpoint"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	// storeTimeout is generous: a slow NFS server needs seconds for a first mount.
	storeTimeout = 15 * time.Second
	// StoreDir is the store's directory on shared storage. It is below the mount point, so
	// that agents notice when nothing is mounted.
	StoreDir = ".haven"
)

// storeAt describes the store for a mount point or a block device.
func storeAt(path string) (config.Store, error) {
	if !filepath.IsAbs(path) {
		return config.Store{}, fmt.Errorf("store %s must be the absolute path of a shared directory or block device", path)
	}
	s := config.Store{Type: storagebeat.TypeBlock, Path: filepath.Clean(path)}
	named := s.Path
	if !strings.HasPrefix(s.Path, "/dev/") {
		named = strings.TrimSuffix(s.Path, "/"+StoreDir)
		s.Type, s.Path = storagebeat.TypeDir, filepath.Join("/", named, StoreDir)
	}
	if s.Name = strings.ToLower(filepath.Base(named)); !regexp.MustCompile(`^[a-z][a-z0-9-]{0,18}[a-z0-9]$`).MatchString(s.Name) {
		s.Name = "store1"
	}
	return s, nil
}

// withStore does a store's I/O in a child process, which can be given up if it hangs.
func (h *Host) withStore(s config.Store, cluster string, do func(*storagebeat.Child) error) error {
	child, err := storagebeat.NewChild(storagebeat.ChildConfig{
		Command: h.StoreChild, Type: s.Type, Path: s.Location(), Options: s.Options(), Cluster: cluster, Timeout: storeTimeout,
	})
	if err != nil {
		return err
	}
	return errors.Join(do(child), child.Close())
}

func (h *Host) readStore(ctx context.Context, s config.Store) (found storagebeat.Contents, err error) {
	err = h.withStore(s, "", func(c *storagebeat.Child) (err error) {
		found, err = c.ReadAll(ctx)
		return err
	})
	return found, err
}

// NotMounted returns the error for a store whose mount point has nothing mounted on it.
func NotMounted(point string) error {
	return fmt.Errorf("%s is not mounted on this host; check that the storage server is up, then run: mount %s", point, plain.ShellQuote(point))
}

// checkMounted checks that the parent of a store's directory exists, and that no later mount would hide it.
func checkMounted(ctx context.Context, s config.Store) error {
	if point := mountpoint.NewFinder("/").Configured(ctx, s.Path); s.Type == storagebeat.TypeDir && point != "" {
		return NotMounted(point)
	}
	if info, err := os.Stat(filepath.Dir(s.Path)); s.Type == storagebeat.TypeDir && (err != nil || !info.IsDir()) {
		return fmt.Errorf("%s is not a directory; mount the shared storage there", filepath.Dir(s.Path))
	}
	return nil
}

// checkNewStore checks that a store can be created. It reports whether the interrupted run
// that is resumed has created it already.
func (h *Host) checkNewStore(ctx context.Context, f *findings, s config.Store, cluster string, resumed bool) (created bool) {
	found, err := h.readStore(ctx, s)
	switch {
	case err == nil && resumed && found.Identity.Cluster == cluster && len(found.Heartbeats) == 0:
		return true
	case err == nil:
		f.failures = append(f.failures, Failure{checkStore, fmt.Sprintf(
			"%s is the store of an existing cluster %s. To join it, use 'haven host add' on one of its hosts. If it is gone for good, %s",
			s.Location(), found.Identity.Cluster, deleteAdvice(s, found.Identity.Cluster))})
	case !errors.Is(err, storagebeat.ErrNoIdentity):
		f.failures = append(f.failures, Failure{checkStore, fmt.Sprintf("%s: %v", s.Location(), err)})
	default:
		if err := checkMounted(ctx, s); err != nil {
			f.failures = append(f.failures, Failure{checkStore, err.Error()})
		}
	}
	return false
}

// createStore creates and tests a store. It never replaces data.
func (h *Host) createStore(ctx context.Context, f *findings, s config.Store, cluster string) error {
	err := h.withStore(s, "", func(c *storagebeat.Child) error {
		if _, err := c.Init(ctx, storagebeat.InitOptions{Cluster: cluster}); err != nil {
			return err
		}
		report, err := c.Check(ctx)
		if report.Local {
			f.warn("%s is on a local file system (%s). Other hosts can join only if this host exports it to them.", s.Location(), report.FileSystem)
		}
		return err
	})
	return notCreated(s, err)
}

// notCreated adds context and advice to an error from creating a store. It returns nil for nil.
func notCreated(s config.Store, err error) error {
	if errors.Is(err, storagebeat.ErrNotEmpty) {
		return fmt.Errorf("cannot create the store: %s holds other data, which is not overwritten; empty it or choose another place: %w", s.Location(), err)
	} else if err != nil {
		return fmt.Errorf("cannot create the store %s: %w", s.Location(), err)
	}
	return nil
}

// checkSharedStore checks that this host can write to the store that the members use. Only a
// changing heartbeat shows that: a copy of the store has the same identity.
func (h *Host) checkSharedStore(ctx context.Context, f *findings, cfg *config.Config, s config.Store) {
	err := h.withStore(s, cfg.Cluster, func(c *storagebeat.Child) error {
		if _, err := c.Check(ctx); err != nil {
			return err
		}
		first := map[string]uint64{}
		return poll(ctx, min(2*cfg.Heartbeat.StaleAfter, h.Timeout), func(ctx context.Context) error {
			contents, err := c.ReadAll(ctx)
			if err != nil {
				return err
			}
			for _, e := range storagebeat.Dump(contents) {
				if _, member := cfg.Host(haven.HostID(e.Host)); !member || e.Heartbeat == nil {
					continue
				}
				if was, seen := first[e.Host+"/"+e.Writer]; seen && was != e.Heartbeat.Sequence {
					return nil
				}
				first[e.Host+"/"+e.Writer] = e.Heartbeat.Sequence
			}
			return errors.New("no member's heartbeat changes there, so it is not the storage that the cluster uses")
		})
	})
	switch {
	case errors.Is(err, storagebeat.ErrNoIdentity):
		f.fail(checkStore, "the cluster's store is not at %s; mount the shared storage at the same path as on the other hosts", s.Location())
	case err != nil:
		f.fail(checkStore, "%s: %v", s.Location(), err)
	}
}
