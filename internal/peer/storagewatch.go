package peer

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/vms/storagewatch"
)

// MaxStorageDisks is the most disks in a StorageRequest.
const MaxStorageDisks = 1 << 14

// StorageRequest asks a host to test the storage that holds some disks.
type StorageRequest struct {
	Disks []storagewatch.Disk `json:"disks"`
	Term  haven.Term          `json:"term"`
}

// StorageAnswer has one result for each mount or device that holds some of them.
type StorageAnswer struct {
	Results []storagewatch.Result `json:"results"`
}
