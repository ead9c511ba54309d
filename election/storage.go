package election

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/haven-ha/haven"
)

// Storage holds a server's persistent state. See DirStorage, MemStorage and WithFaults.
type Storage interface {
	open(log hclog.Logger) (*stores, error)
}

// stores is an open Storage.
type stores struct {
	log    raft.LogStore
	stable raft.StableStore
	snaps  raft.SnapshotStore
	close  func() error
}

const (
	// lockTimeout bounds the wait for another process that has the log open.
	lockTimeout = 5 * time.Second
	// snapshotsKept includes older snapshots as a fallback, in case the newest is
	// unreadable.
	snapshotsKept = 3
	// logCacheSize is how many of the newest entries are served to followers
	// without reading the disk.
	logCacheSize = 256
)

type dirStorage string

// DirStorage keeps log.db (bbolt) and snapshots/ in the directory path, which is
// created if missing. Opening it blocks if the disk hangs.
func DirStorage(path string) Storage { return dirStorage(path) }

func (d dirStorage) open(log hclog.Logger) (*stores, error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, fmt.Errorf("create raft directory: %w", err)
	}
	db, err := raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(string(d), "log.db"),
		BoltOptions: &bbolt.Options{
			Timeout:        lockTimeout,
			NoFreelistSync: true, // Saves a write per entry; bbolt rebuilds the list on open.
			FreelistType:   bbolt.FreelistMapType,
		},
	})
	if err != nil {
		return nil, fmt.Errorf("open raft log: %w", err)
	}
	snaps, err := openSnapshots(string(d), log)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	cache, err := raft.NewLogCache(logCacheSize, db)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create log cache: %w", err), db.Close())
	}
	return &stores{log: cache, stable: db, snaps: snaps, close: db.Close}, nil
}

// openSnapshots opens the snapshot store and removes unfinished snapshots left by a
// crash, which Raft never does.
func openSnapshots(dir string, log hclog.Logger) (raft.SnapshotStore, error) {
	snaps, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log)
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	entries, err := os.ReadDir(filepath.Join(dir, "snapshots"))
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	for _, e := range entries {
		if !e.IsDir() || !strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, "snapshots", e.Name())); err != nil {
			return nil, fmt.Errorf("remove unfinished snapshot: %w", err)
		}
	}
	return snaps, nil
}

// Haven's keys in the stable store.
var (
	keyServerID = []byte("HavenServerID")
	keyCluster  = []byte("HavenCluster")
	keyPromise  = []byte("HavenPromise")
	keyHistory  = []byte("HavenHistory")
)

// Raft's unexported keys in the stable store, which are read to detect an interrupted
// bootstrap.
var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
)

// getStable returns the value of a key, or nil if it is missing.
func getStable(s raft.StableStore, key []byte) ([]byte, error) {
	b, err := s.Get(key)
	if err != nil && err.Error() != "not found" { // Raft itself compares this text.
		return nil, err
	}
	return b, nil
}

func getStableUint64(s raft.StableStore, key []byte) (uint64, error) {
	v, err := s.GetUint64(key)
	if err != nil && err.Error() != "not found" {
		return 0, err
	}
	return v, nil
}

// loadServerID reads the server's ID, or generates one for a new directory.
func loadServerID(s *stores, cluster string, host haven.HostID) (ServerID, error) {
	raw, err := getStable(s.stable, keyServerID)
	if err != nil {
		return "", fmt.Errorf("read server id: %w", err)
	}
	if raw == nil {
		last, err := s.log.LastIndex()
		if err != nil {
			return "", fmt.Errorf("read last log index: %w", err)
		}
		if last > 0 {
			return "", errors.New("the raft log has entries but no server id: it was not written by haven")
		}
		id := newServerID(host)
		if err := s.stable.Set(keyCluster, []byte(cluster)); err != nil {
			return "", fmt.Errorf("save cluster name: %w", err)
		}
		if err := s.stable.Set(keyServerID, []byte(id)); err != nil {
			return "", fmt.Errorf("save server id: %w", err)
		}
		return id, nil
	}
	id := ServerID(raw)
	if id.Host() != host {
		return "", fmt.Errorf("the data directory belongs to server %s, but this is host %s: was it copied?", id, host)
	}
	was, err := getStable(s.stable, keyCluster)
	if err != nil {
		return "", fmt.Errorf("read cluster name: %w", err)
	}
	if string(was) != cluster {
		return "", fmt.Errorf("the data directory belongs to cluster %q, not %q", was, cluster)
	}
	return id, nil
}

// logRange returns the first and the last index of the log.
func (s *stores) logRange() (first, last uint64, err error) {
	if first, err = s.log.FirstIndex(); err != nil {
		return 0, 0, fmt.Errorf("read first log index: %w", err)
	}
	if last, err = s.log.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("read last log index: %w", err)
	}
	return first, last, nil
}

// checkStorage detects damage on which Raft would panic, and undoes a bootstrap that
// was interrupted between its two writes.
func checkStorage(s *stores) error {
	snaps, err := s.snaps.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	first, last, err := s.logRange()
	if err != nil {
		return err
	}
	if first > 1 && len(snaps) == 0 {
		return fmt.Errorf("the raft log begins at %d and there is no snapshot: remove the data directory to rejoin as a new server", first)
	}
	if last > 0 || len(snaps) > 0 {
		return nil
	}
	term, err := getStableUint64(s.stable, keyCurrentTerm)
	if err != nil {
		return fmt.Errorf("read current term: %w", err)
	}
	voted, err := getStableUint64(s.stable, keyLastVoteTerm)
	if err != nil {
		return fmt.Errorf("read last vote: %w", err)
	}
	// Raft's bootstrap writes term 1, then the first entry. Term 1 without an entry or a
	// vote is safe to reset, and would otherwise block every later bootstrap.
	if term == 1 && voted == 0 {
		if err := s.stable.SetUint64(keyCurrentTerm, 0); err != nil {
			return fmt.Errorf("undo unfinished bootstrap: %w", err)
		}
	}
	return nil
}

// maxState bounds the replicated state in a snapshot.
const maxState = 256 << 20

func readState(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxState+1))
	if err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	if len(b) > maxState {
		return nil, fmt.Errorf("read state: larger than %d bytes", maxState)
	}
	return b, nil
}
