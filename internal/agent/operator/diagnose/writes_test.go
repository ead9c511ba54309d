package diagnose

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

func TestFencingBlocksWritesOnlyToCoveredPaths(t *testing.T) {
	var scsi config.Device
	scsi.Command.Proves = config.ProvesStorage
	devices := map[string]config.Device{"bmc": {}, "scsi": scsi, "nfs": {Covers: haven.Coverage{Paths: []string{"/srv"}}}}
	for name, c := range map[string]struct {
		levels  [][]string
		storage []string
		path    string
		want    bool
	}{
		"covered":                      {nil, []string{"nfs"}, "/srv/a", true},
		"elsewhere":                    {nil, []string{"nfs"}, "/mnt/a", false},
		"defined but not used":         {[][]string{{"bmc"}}, nil, "/srv/a", false},
		"a level of its own":           {[][]string{{"bmc"}, {"scsi"}}, nil, "/mnt/a", true},
		"a level that needs a BMC too": {[][]string{{"bmc", "scsi"}}, nil, "/mnt/a", false},
	} {
		f := config.HostFencing{Levels: c.levels, Storage: c.storage, Devices: devices}
		if got := fencingBlocksWrites(f, haven.WriteTarget{Path: c.path}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
