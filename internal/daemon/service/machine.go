package service

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// KernelUUID is where Linux shows the system's UUID from the firmware's tables.
const KernelUUID = "/sys/class/dmi/id/product_uuid"

// SystemUUID returns the system UUID, which only root may read, or "" if there is none.
func SystemUUID(path string) string {
	data, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return fencing.CleanUUID(string(data))
}

// IdentityName is the file in the data directory that holds the agent's state ID.
const IdentityName = "identity.json"

// StateID returns the state ID of a data directory, or "" if it has none that can be read.
func StateID(dataDir string) haven.StateID {
	var id struct {
		State haven.StateID `json:"state"`
	}
	if data, err := os.ReadFile(filepath.Join(dataDir, IdentityName)); err != nil || json.Unmarshal(data, &id) != nil {
		return ""
	}
	return id.State
}
