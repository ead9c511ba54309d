package detect

import (
	"context"
	"path"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
)

// maxIndividualTests is how many disks TestDisks examines individually. Beyond that number, one disk stands in for
// all disks in its directory.
const maxIndividualTests = 64

// TestDisks checks in advance that this host could watch the disks of the given hosts' VMs if those hosts
// failed. For each host with disks to test, it returns the problem, or "" if there is none. On a witness it
// returns nil.
func (dp *DiskProbe) TestDisks(ctx context.Context, hosts []haven.HostID) map[haven.HostID]string {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(id haven.HostID) bool { return id == dp.d.Host })
	if !dp.d.Hypervisor || len(hosts) == 0 {
		return nil
	}
	var paths []string
	c, sample, tests := dp.collectOwnership(hosts...), map[string]int{}, map[haven.HostID][]int{}
	for _, id := range hosts {
		disks, _ := dp.listDisks(id, c)
		for _, d := range disks {
			if d.Layer || d.Blind != "" { // See UnobservableHosts.
				continue
			}
			dir := path.Dir(d.Path)
			if _, sampled := sample[dir]; !sampled || len(paths) < maxIndividualTests {
				if len(paths) >= diskwatch.MaxDisks {
					continue
				}
				sample[dir], paths = len(paths), append(paths, d.Path)
			}
			tests[id] = append(tests[id], sample[dir])
		}
	}
	defer dp.Reads.MarkUsed()
	found, all := dp.d.Disks.Stat(ctx, paths), map[haven.HostID]string{}
	for id, of := range tests {
		all[id] = ""
		for _, i := range of {
			if why := found[i].Problem(); why != "" {
				all[id] = paths[i] + ": " + why
			}
		}
	}
	return all
}
