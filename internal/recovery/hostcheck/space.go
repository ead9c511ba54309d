package hostcheck

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/recovery"
)

// SpaceShortages returns the disks whose file system was nearly full in a host's latest answer. The caller must not
// modify the map.
func (sv *Survey) SpaceShortages(host haven.HostID) recovery.SpaceShortages {
	stored, _ := sv.shortages.Load(host)
	shortages, _ := stored.(recovery.SpaceShortages)
	return shortages
}

func shortagesIn(q StorageQuestion, results []storagewatch.Result) recovery.SpaceShortages {
	all := recovery.SpaceShortages{}
	for _, r := range results {
		if !r.Shortage.Exists() {
			continue
		}
		shortage := recovery.SpaceShortage{Mount: r.Name, PercentUsed: r.Shortage.PercentUsed(), Full: r.Shortage.Full(), Since: r.Shortage.Since}
		for _, i := range r.Disks {
			if i >= 0 && i < len(q.Disks) {
				all[q.Disks[i].Path] = shortage
			}
		}
	}
	return all
}
