// Package departures stores a host's outgoing migrations in its data directory. The agent and the
// helper both write the file, so that it stays current while either runs.
package departures

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// File is the path of the file, which is replaced atomically.
type File string

// In returns the file in a data directory.
func In(dataDir string) File { return File(filepath.Join(dataDir, "departures.json")) }

const version = 1

type record struct {
	Version int              `json:"version"`
	VMs     haven.Departures `json:"vms"`
}

// Load reads the file. A missing file counts as empty.
func (f File) Load() (none haven.Departures, _ error) {
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	var r record
	if err := json.Unmarshal(data, &r); err != nil {
		return none, fmt.Errorf("%s is damaged: %w", f, err)
	}
	if r.Version != version {
		return none, fmt.Errorf("%s has version %d, this program reads %d", f, r.Version, version)
	}
	return r.VMs, nil
}

// Save replaces the file. It fails while the other program is saving.
func (f File) Save(all haven.Departures) error {
	data, err := json.Marshal(record{version, all})
	if err != nil {
		return err
	}
	lock, err := os.OpenFile(string(f)+".lock", os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // Nothing was written to it.
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("lock %s: %w", f, err)
	}
	return blockio.ReplaceFile(string(f), data)
}
