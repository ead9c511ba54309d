package system

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

type identityFile struct {
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	// Host is the host whose agent started last. A file of an old version lacks it.
	Host haven.HostID `json:"host,omitempty"`
}

// OpenIdentity returns the random ID of this data directory and its incarnation, which counts the agent's
// starts. It increments the incarnation and writes it to disk before it returns. A directory without an ID
// gets a new one, which other hosts do not know.
func OpenIdentity(dir string, host haven.HostID) (haven.StateID, haven.Incarnation, error) {
	path := filepath.Join(dir, identityName)
	var id identityFile
	data, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		id.State = haven.StateID(rand.Text())
	case err != nil:
		return "", 0, fmt.Errorf("read identity: %w", err)
	default:
		if err := json.Unmarshal(data, &id); err != nil || id.State == "" {
			return "", 0, fmt.Errorf("read identity: %s is damaged; if it cannot be repaired, remove the whole data directory", path)
		}
	}
	id.Incarnation++
	id.Host = host
	if err := atomicfile.WriteJSON(path, id); err != nil {
		return "", 0, fmt.Errorf("write identity: %w", err)
	}
	return id.State, id.Incarnation, nil
}

// refuseOtherHostsDir returns an error if a data directory is on shared storage and belongs to another host. The
// lock does not show that while the other host is down, and two hosts would then vote from one Raft log.
func refuseOtherHostsDir(mounts fileid.Mounts, dir string, host haven.HostID) error {
	place, shared := mounts.SharedPlace(dir)
	if !shared {
		return nil
	}
	var id identityFile
	data, _ := os.ReadFile(filepath.Join(dir, identityName)) // OpenIdentity reports a file that cannot be used.
	if json.Unmarshal(data, &id) == nil && id.Host != "" && id.Host != host {
		return fmt.Errorf("the data directory %s is on shared storage (%s), and belongs to host %s; give this host one on a local disk", dir, place.Point, id.Host)
	}
	return nil
}

// lockDir locks the data directory against a second agent.
func lockDir(dir string) (func() error, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock data directory %s: another agent is using it: %w", dir, err), f.Close())
	}
	// Unlock explicitly. Closing is not enough, because a child process that is just being started shares the
	// descriptor, and would keep the lock.
	return func() error { return errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close()) }, nil
}
