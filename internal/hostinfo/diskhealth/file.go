package diskhealth

import (
	"path/filepath"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// File is a Store at a path.
type File string

// In returns the file in a data directory.
func In(dataDir string) File { return File(filepath.Join(dataDir, "disk-errors.json")) }

const fileVersion = 1

type fileContent struct {
	Version int          `json:"version"`
	Boot    haven.BootID `json:"boot"`
	Disks   []History    `json:"disks"`
}

// Load reads the file. One that is missing, or from another boot, counts as empty.
func (f File) Load(boot haven.BootID) ([]History, error) {
	content, err := atomicfile.ReadVersioned[fileContent](string(f), fileVersion)
	if err != nil || content.Boot != boot {
		return nil, err
	}
	return content.Disks, nil
}

// Save replaces the file atomically.
func (f File) Save(boot haven.BootID, all []History) error {
	return atomicfile.WriteJSON(string(f), fileContent{fileVersion, boot, all})
}
