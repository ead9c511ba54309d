package diskid

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

func TestWholeDiskConflictsWithItsParts(t *testing.T) {
	const whole = "b1:e3b0c44298fc1c14:" // The digest is that of an empty name.
	disks := map[haven.VMID]string{"disk": whole + "x", "part1": "b1:v:x", "part2": "b1:w:x,y", "other": whole + "z"}
	wantConflicts(t, disks, map[haven.VMID][]haven.VMID{"disk": {"part1", "part2"}, "part1": {"disk"}, "part2": {"disk"}, "other": nil})
}

func TestPartitionConflictsOnlyWithTheVolumesInIt(t *testing.T) {
	disks := map[haven.VMID]string{"part1": "b1:p1:x", "part2": "b1:p2:x", "lv1": "b1:v:x,p1@x", "lv2": "b1:w:x,p1@x", "other": "b1:p1:y"}
	wantConflicts(t, disks, map[haven.VMID][]haven.VMID{"part1": {"lv1", "lv2"}, "part2": nil, "lv1": {"part1"}, "lv2": {"part1"}, "other": nil})
}

func TestArrayConflictsWithTheVolumesInIt(t *testing.T) {
	volumeIn := func(array string) string {
		keys := fileid.KeysAsEnclosing(array)
		return "b1:v:x," + strings.Replace(keys[len(keys)-1], ":", "@", 1)
	}
	const array, otherArray = "b1:md:x,p1@x", "b1:md:x,p2@x"
	wantConflicts(t, map[haven.VMID]string{"array": array, "lv": volumeIn(array)}, map[haven.VMID][]haven.VMID{"array": {"lv"}, "lv": {"array"}})
	wantConflicts(t, map[haven.VMID]string{"array": otherArray, "lv": volumeIn(array)}, map[haven.VMID][]haven.VMID{"array": nil, "lv": nil})
}

// wantConflicts indexes one disk for each VM, each on another host.
func wantConflicts(t *testing.T, disks map[haven.VMID]string, conflicts map[haven.VMID][]haven.VMID) {
	t.Helper()
	var x Index[haven.VMID]
	writers := map[haven.VMID]*Writer{}
	for vm, id := range disks {
		writers[vm] = x.Set(vm, haven.HostID(vm), WritersOf(vm, []haven.WritableDisk{{Name: "/dev/sdb", ID: id}}), time.Time{})[0]
	}
	for vm, want := range conflicts {
		var got []haven.VMID
		for _, w := range x.Conflicts(writers[vm]) {
			got = append(got, w.VM)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s conflicts with %v, want %v", vm, got, want)
		}
	}
}
