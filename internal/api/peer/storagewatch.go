package peer

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
)

// MaxStorageDisks is the most disks in a StorageRequest.
const MaxStorageDisks = 1 << 14

// StorageRequest asks a host to test the storage that holds some disks.
type StorageRequest struct {
	Disks []storagewatch.Disk `json:"disks"`
	Term  haven.Term          `json:"term"`
	// PreviousDisksSHA replaces Disks if they are the same as in the previous request. It is their DisksSHA.
	PreviousDisksSHA string `json:"repeat,omitempty"`
}

// DisksSHA returns the digest of a list of disks.
func DisksSHA(disks []storagewatch.Disk) string {
	h := sha256.New()
	var buf []byte
	for _, d := range disks {
		buf = append(strconv.AppendBool(append(append(buf[:0], d.Path...), 0), d.Write), 0)
		_, _ = h.Write(buf)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// StorageAnswer has one result for each mount or device that holds some of the disks.
type StorageAnswer struct {
	Results []storagewatch.Result `json:"results"`
	// Repeated is set if the host recognised the digest in PreviousDisksSHA. If it did not, it has tested nothing.
	Repeated bool `json:"repeated,omitempty"`
}
