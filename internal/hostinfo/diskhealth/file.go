package diskhealth

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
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
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var content fileContent
	if err := json.Unmarshal(data, &content); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", f, err)
	}
	if content.Version != fileVersion {
		return nil, fmt.Errorf("%s has version %d, this program reads %d", f, content.Version, fileVersion)
	}
	if content.Boot != boot {
		return nil, nil
	}
	return content.Disks, nil
}

// Save replaces the file atomically.
func (f File) Save(boot haven.BootID, all []History) error {
	data, err := json.Marshal(fileContent{fileVersion, boot, all})
	if err != nil {
		return err
	}
	return blockio.ReplaceFile(string(f), data)
}
