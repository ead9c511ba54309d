package diskid

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// The same device name on two hosts says nothing about the disk, unlike a path on shared storage.
func TestAtPathAcrossHosts(t *testing.T) {
	for name, want := range map[string]int{"/dev/rbd0": 0, "/srv/db.img": 1} {
		var x Index[haven.HostID]
		x.Set("a", "a", []haven.DiskWriter{{VM: "one", Disk: haven.WritableDisk{Name: name, ID: Remote("first")}}}, time.Time{})
		w := &Writer{Host: "b", VM: "two", Disk: haven.WritableDisk{Name: name, ID: Remote("second")}}
		if got := len(x.AtPath(w)); got != want {
			t.Errorf("%s has %d other writers, want %d", name, got, want)
		}
	}
}
