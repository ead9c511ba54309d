package views

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/explain/summary"
)

// unmounted groups the missing and stale mounts of this host, and of those that report to it, by mount point.
func (vw *Views) unmounted(now time.Time) (all []summary.Unmounted) {
	add := func(host haven.HostID, mounts []peer.Unmounted, stale bool) {
		for _, m := range mounts {
			i := slices.IndexFunc(all, func(u summary.Unmounted) bool { return u.Point == m.Point && u.Stale == stale })
			if i < 0 {
				i, all = len(all), append(all, summary.Unmounted{Point: m.Point, Stale: stale})
			}
			u := &all[i]
			u.Hosts = append(u.Hosts, host)
			u.Store, u.Disks = u.Store || m.Store, u.Disks || m.Disks
		}
	}
	for _, id := range vw.d.Hosts.All() {
		if id == vw.d.Host {
			own := vw.d.Reporter.MountFaults()
			add(id, own.Unmounted, false)
			add(id, own.Stale, true)
		} else if rep := vw.d.Evidence.ReportOf(id); rep != nil && now.Sub(rep.At) <= vw.d.Hosts.ConnectedTimeout() {
			add(id, rep.Unmounted, false)
			add(id, rep.StaleMounts, true)
		}
	}
	return all
}
