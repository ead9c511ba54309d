package storagebeat

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/sys/atomicfile"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// initStore creates a store in a directory. It creates the directory but not its parent,
// so that it fails if the file system is not mounted.
func initStore(path string, opt InitOptions) (Identity, error) {
	id, err := createStore(path, opt)
	if errors.Is(err, os.ErrPermission) {
		err = fmt.Errorf("%w. %s", err, permissionAdvice(path))
	}
	return id, err
}

func createStore(path string, opt InitOptions) (Identity, error) {
	id := Identity{Cluster: opt.Cluster}
	if _, err := rand.Read(id.ID[:]); err != nil {
		return Identity{}, err
	}
	text, err := EncodeIdentity(id)
	if err != nil {
		return Identity{}, err
	}
	if err := unlessExists(path, os.Mkdir(path, 0o700)); err != nil {
		return Identity{}, fmt.Errorf("create store: %w", err)
	}
	old, replace, err := mayInit(path, opt)
	if err != nil {
		return old, err
	}
	heartbeats := filepath.Join(path, heartbeatDir)
	if err := unlessExists(heartbeats, os.Mkdir(heartbeats, 0o700)); err != nil {
		return Identity{}, fmt.Errorf("create store: %w", err)
	}
	if err := putIdentity(path, id, text, replace); err != nil {
		return Identity{}, err
	}
	// Any existing records belong to the replaced identity.
	if err := removeHeartbeats(path); err != nil {
		return Identity{}, err
	}
	return id, atomicfile.SyncDir(path)
}

// unlessExists drops the error of a mkdir if the path exists. An NFS client that may not
// write to the parent reports "permission denied" without looking for the name.
func unlessExists(path string, mkdir error) error {
	if mkdir == nil {
		return nil
	}
	// Opening and reading the parent makes the client revalidate it, which discards a
	// cached "no such file" from before the directory was made on the server.
	if parent, err := os.Open(filepath.Dir(path)); err == nil {
		_, _ = parent.Readdirnames(1)
		_ = parent.Close()
	}
	if _, err := os.Lstat(path); err == nil || errors.Is(mkdir, os.ErrExist) {
		return nil
	}
	return mkdir
}

// mayInit returns an error unless a store may be created at path. It also reports
// whether an existing identity may be replaced.
func mayInit(path string, opt InitOptions) (old Identity, replace bool, err error) {
	old, err = readIdentity(path)
	switch {
	case err == nil && opt.Replace == old.Cluster:
		return old, true, nil
	case err == nil:
		return old, false, fmt.Errorf("store %s of cluster %q already exists; to replace it, repeat 'haven store init' with --replace and that cluster's name: %w",
			old.ID, old.Cluster, ErrNotEmpty)
	case !errors.Is(err, ErrNoIdentity) && !errors.Is(err, ErrForeign):
		return Identity{}, false, err
	case opt.Replace == path:
		return Identity{}, true, nil
	}
	d, err := os.Open(path)
	if err != nil {
		return Identity{}, false, fmt.Errorf("list store directory: %w", err)
	}
	names, err := d.Readdirnames(1)
	_ = d.Close()
	if err != nil && !errors.Is(err, io.EOF) {
		return Identity{}, false, fmt.Errorf("list store directory: %w", err)
	}
	if len(names) > 0 {
		return Identity{}, false, fmt.Errorf("%s contains %s; to use it anyway, repeat 'haven store init' with --replace and that path: %w", path, names[0], ErrNotEmpty)
	}
	return Identity{}, false, nil
}

// putIdentity writes the identity atomically. Without replace, only one of two concurrent
// calls succeeds.
func putIdentity(path string, id Identity, text []byte, replace bool) error {
	opts := atomicfile.Options{TempSuffix: "." + id.ID.String(), KeepExisting: !replace, Sync: atomicfile.SyncContent}
	err := atomicfile.WriteWith(filepath.Join(path, identityName), text, opts)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("write identity: another process is creating a store here: %w", ErrNotEmpty)
	}
	if err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	return nil
}

func removeHeartbeats(path string) error {
	d := newDirStore(path, "")
	names, err := d.list()
	if err != nil {
		return err
	}
	for _, name := range names {
		_, _, heartbeat := parseHeartbeatName(name)
		if _, mail := parseMailboxName(name); !heartbeat && !mail && name != votesName {
			continue
		}
		if err := os.Remove(d.heartbeatPath(name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove old heartbeat: %w", err)
		}
	}
	return nil
}

// check reads the store, and tests a write with a temporary file that readers ignore.
func (d *dirStore) check() (CheckReport, error) {
	started := time.Now()
	c, err := d.readAll()
	if err != nil {
		return CheckReport{}, err
	}
	r := CheckReport{Identity: c.Identity, Records: len(c.Heartbeats)}
	if len(c.Heartbeats) > 0 {
		r.ReadLatency = time.Since(started) / time.Duration(len(c.Heartbeats))
	}
	for _, raw := range c.Heartbeats {
		if _, err := DecodeAt(c.Identity.ID, raw); err == nil {
			r.Valid++
		}
	}
	if r.FileSystem, r.Local, err = blockio.FileSystem(d.path); err != nil {
		return r, err
	}
	err = d.tryWrite(&r)
	return r, err
}

func (d *dirStore) tryWrite(r *CheckReport) (err error) {
	var n [8]byte
	if _, err := rand.Read(n[:]); err != nil {
		return err
	}
	path := filepath.Join(d.path, heartbeatDir, fmt.Sprintf("check-%x", n))
	f, err := blockio.Open(path, blockio.Create)
	if err != nil {
		return fmt.Errorf("test write: %w", err)
	}
	defer func() {
		_ = f.Close()
		if rerr := os.Remove(path); err == nil {
			err = rerr
		}
	}()
	data := blockio.Buffer(RecordSize)
	copy(data, n[:])
	started := time.Now()
	if err := f.WriteAt(data, 0); err != nil {
		return fmt.Errorf("test write: %w", err)
	}
	r.WriteLatency = time.Since(started)
	back := blockio.Buffer(RecordSize)
	if _, err := f.ReadAt(back, 0); err != nil {
		return fmt.Errorf("read back: %w", err)
	}
	if !bytes.Equal(back, data) {
		return fmt.Errorf("read back: %w", ErrTorn)
	}
	r.Direct = f.Direct()
	return nil
}
