package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// LockInputs is the data from the ledger with which a host tests, in advance, whether its locks on
// shared storage could be released after it fails.
type LockInputs struct {
	// Boot is the host's registered boot ID, or empty while no results can be recorded.
	Boot     haven.BootID     `json:"boot,omitempty"`
	Slot     int              `json:"slot,omitempty"`
	Recorded ledger.LockTests `json:"recorded"`
	// Level is the ledger's level, and Unsafe are the NFS servers that failed the safety test of other hosts.
	Level  int                   `json:"level,omitempty"`
	Unsafe []ledger.UnsafeServer `json:"unsafe,omitempty"`
	// Disks lists the disks whose mounts the host should test.
	Disks []string `json:"disks,omitempty"`
}
