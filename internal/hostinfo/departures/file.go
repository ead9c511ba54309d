// Package departures stores a host's outgoing migrations in its data directory. The agent and the
// helper both write the file, so that it stays current while either runs.
package departures

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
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
func (f File) Load() (haven.Departures, error) {
	r, err := atomicfile.ReadVersioned[record](string(f), version)
	return r.VMs, err
}

// Save replaces the file. It fails while the other program is saving.
func (f File) Save(all haven.Departures) error {
	lock, err := os.OpenFile(string(f)+".lock", os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // Nothing was written to it.
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("lock %s: %w", f, err)
	}
	return atomicfile.WriteJSON(string(f), record{version, all})
}
