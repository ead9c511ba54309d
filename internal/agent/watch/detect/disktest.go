package detect

import (
	"context"
	"path"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
)

// testedSingly is how many disks one test examines. Of the others it takes one for each directory.
const testedSingly = 64

// TestDisks examines the disks of other hosts' VMs as it would after their failure. It returns for
// each host why this one could not find them idle, or "" if it could. A witness returns nothing.
func (dp *DiskProbe) TestDisks(ctx context.Context, hosts []haven.HostID) map[haven.HostID]string {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(id haven.HostID) bool { return id == dp.d.Host })
	if !dp.d.Hypervisor || len(hosts) == 0 {
		return nil
	}
	var paths []string
	c, sample, tests := dp.takeCensus(hosts...), map[string]int{}, map[haven.HostID][]int{}
	for _, id := range hosts {
		disks, _ := dp.listDisks(id, c)
		for _, d := range disks {
			if d.Layer || d.Blind != "" { // See Unseen.
				continue
			}
			dir := path.Dir(d.Path)
			if _, sampled := sample[dir]; !sampled || len(paths) < testedSingly {
				if len(paths) >= diskwatch.MaxDisks {
					continue
				}
				sample[dir], paths = len(paths), append(paths, d.Path)
			}
			tests[id] = append(tests[id], sample[dir])
		}
	}
	defer dp.Reads.Used()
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
