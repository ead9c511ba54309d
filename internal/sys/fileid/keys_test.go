package fileid

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

const (
	// partitionedLUN and volumeOn are entries for newSysfs.
	partitionedLUN = " sda/sda1/partition=1 sda/sda2/partition=2 sda/device/wwid=naa.600140512345678900000000000000aa"
	volumeOn       = "dm-1 dm-1/dm/uuid=LVM-one dm-1>"
)

func TestDeviceNamesWhatEnclosesIt(t *testing.T) {
	for name, tt := range map[string]struct {
		outer, inner string
		encloses     bool
	}{
		"a disk and a volume":              {"sda", volumeOn + "sda/sda1", true},
		"a partition and its volume":       {"sda/sda1", volumeOn + "sda/sda1", true},
		"another partition":                {"sda/sda2", volumeOn + "sda/sda1", false},
		"through an array":                 {"sda/sda1", volumeOn + "md0 md0>sda/sda1", true},
		"another array of the same disk":   {"md1 md1>sda/sda2", volumeOn + "md0 md0>sda/sda1", false},
		"a volume and its partition":       {volumeOn + "sda", "dm-2 dm-2/dm/uuid=part1-LVM-one dm-2>dm-1 dm-1/dm/uuid=LVM-one dm-1>sda", true},
		"an array and its volume":          {"md127 md127>sda/sda1", volumeOn + "md0 md0>sda/sda1", true},
		"an array of whole disks":          {"md127 md127>sda", volumeOn + "md0 md0>sda", true},
		"an array and its partition":       {"md127 md127>sda/sda1", "md0/md0p1 md0/md0p1/partition=1 md0>sda/sda1", true},
		"a partition of another array":     {"md1 md1>sda/sda2", "md0/md0p1 md0/md0p1/partition=1 md0>sda/sda1", false},
		"a volume in an array's partition": {"md0/md0p1 md0/md0p1/partition=1 md0>sda/sda1", volumeOn + "md0/md0p1 md0/md0p1/partition=1 md0>sda/sda1", true},
		"a volume in the next partition":   {"md0/md0p2 md0/md0p2/partition=2 md0>sda/sda1", volumeOn + "md0/md0p1 md0/md0p1/partition=1 md0>sda/sda1", false},
		"a partition and itself":           {"sda/sda1", "sda/sda1", false},
	} {
		outer := must.Value(host(t, tt.outer+partitionedLUN))(t)
		inner := must.Value(host(t, tt.inner+partitionedLUN))(t)
		namesOuter := func(key string) bool { return slices.Contains(KeysAsEnclosing(outer), key) }
		if got := slices.ContainsFunc(EnclosingKeys(inner), namesOuter); got != tt.encloses {
			t.Errorf("%s: %s encloses %s: %t", name, outer, inner, got)
		}
	}
}

func TestSnapshotLeavesTheIdentityOfItsOrigin(t *testing.T) {
	before := must.Value(host(t, volumeOn+"sda/sda1"+partitionedLUN))(t)
	after := must.Value(host(t, volumeOn+"dm-2 dm-2/dm/uuid=LVM-one-real dm-2>sda/sda1"+partitionedLUN))(t)
	if before != after {
		t.Errorf("%s became %s", before, after)
	}
}
