package vms

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
)

func TestStorageRequestRepeatsOnlyTheLastDisks(t *testing.T) {
	od := new(Orders)
	read, written := []storagewatch.Disk{{Path: "/pool/a"}}, []storagewatch.Disk{{Path: "/pool/a", Write: true}}
	repeats := func(disks []storagewatch.Disk) bool {
		got, known := od.disksOf(peer.StorageRequest{PreviousDisksSHA: peer.DisksSHA(disks)})
		if known && !slices.Equal(got, disks) {
			t.Errorf("got %v, want %v", got, disks)
		}
		return known
	}
	if repeats(read) {
		t.Error("a new agent knows the disks")
	}
	for _, tt := range [][2][]storagewatch.Disk{{read, written}, {written, read}} {
		od.disksOf(peer.StorageRequest{Disks: tt[0]})
		if repeats(tt[1]) || !repeats(tt[0]) {
			t.Errorf("after a test of %v, want that list known and %v unknown", tt[0], tt[1])
		}
	}
}
