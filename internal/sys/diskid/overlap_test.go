package diskid

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestWholeDiskConflictsWithItsParts(t *testing.T) {
	const whole = "b1:e3b0c44298fc1c14:" // The digest is that of an empty name.
	disks := map[haven.VMID]string{"disk": whole + "x", "part1": "b1:v:x", "part2": "b1:w:x,y", "other": whole + "z"}
	var x Index[haven.VMID]
	writers := map[haven.VMID]*Writer{}
	for vm, id := range disks {
		writers[vm] = x.Set(vm, haven.HostID(vm), WritersOf(vm, []haven.WritableDisk{{Name: "/dev/sdb", ID: id}}), time.Time{})[0]
	}
	for vm, want := range map[haven.VMID][]haven.VMID{"disk": {"part1", "part2"}, "part1": {"disk"}, "part2": {"disk"}, "other": nil} {
		var got []haven.VMID
		for _, w := range x.Conflicts(writers[vm]) {
			got = append(got, w.VM)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s conflicts with %v, want %v", vm, got, want)
		}
	}
}
