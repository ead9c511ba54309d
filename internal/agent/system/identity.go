package system

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

type identityFile struct {
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
}

// OpenIdentity reads who the agent of this data directory is, and counts this
// start. A directory without an identity gets a new one: to the others it is a
// stranger. The new count is on disk when OpenIdentity returns.
func OpenIdentity(dir string) (haven.StateID, haven.Incarnation, error) {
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
			return "", 0, fmt.Errorf("read identity: %s is damaged; if the directory is lost, remove it as a whole", path)
		}
	}
	id.Incarnation++
	if data, err = json.Marshal(id); err != nil {
		return "", 0, fmt.Errorf("write identity: %w", err)
	}
	if err := blockio.ReplaceFile(path, data); err != nil {
		return "", 0, fmt.Errorf("write identity: %w", err)
	}
	return id.State, id.Incarnation, nil
}
