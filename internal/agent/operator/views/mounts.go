package views

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/explain/summary"
)

// unmounted groups the missing mounts of this host, and of those that report to it, by mount point.
func (vw *Views) unmounted(now time.Time) (all []summary.Unmounted) {
	for _, id := range vw.d.Hosts.All() {
		var missing []peer.Unmounted
		if id == vw.d.Host {
			missing = vw.d.Reporter.Unmounted()
		} else if rep := vw.d.Evidence.ReportOf(id); rep != nil && now.Sub(rep.At) <= vw.d.Hosts.ConnectedTimeout() {
			missing = rep.Unmounted
		}
		for _, m := range missing {
			i := slices.IndexFunc(all, func(u summary.Unmounted) bool { return u.Point == m.Point })
			if i < 0 {
				i, all = len(all), append(all, summary.Unmounted{Point: m.Point})
			}
			u := &all[i]
			u.Hosts = append(u.Hosts, id)
			u.Store, u.Disks = u.Store || m.Store, u.Disks || m.Disks
		}
	}
	return all
}
