package detect

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

// storedHeartbeats returns the last heartbeats of a host on all stores. A store that cannot be read
// contributes the records that it showed last, but cannot show that the heartbeats stopped (P5).
func storedHeartbeats(now time.Time, snaps []storagebeat.Snapshot, host haven.HostID, cfg *config.Config) (all recovery.StoredHeartbeats) {
	moving, staleAfter := false, cfg.Heartbeat.StaleAfter
	for i := range snaps {
		health, h := &snaps[i].Health, snaps[i].Host(host)
		works := health.Readable == haven.Yes && health.OwnReadBack == haven.Yes && !cfg.StoreIsNew(snaps[i].Store)
		all.Stopped = all.Stopped || (works && hasStopped(&h.Agent, staleAfter) && hasStopped(&h.Helper, staleAfter))
		for _, v := range []*storagebeat.View{&h.Agent, &h.Helper} {
			if !v.Seen {
				continue
			}
			moving = moving || v.Moving == haven.Yes
			all.Records = append(all.Records, recovery.StoredHeartbeat{
				Boot: v.Beat.Boot, Agent: v == &h.Agent, VMs: v.Beat.VMs,
				Complete: v.Beat.Complete, Truncated: !v.Beat.Complete && len(v.Beat.VMs) >= storagebeat.MaxVMs,
				Read: now.Add(-v.Age), AgeKnown: v.Moving != haven.Unknown && !v.Undated,
			})
		}
	}
	all.Stopped = all.Stopped && !moving
	return all
}

// hasStopped reports whether a writer's record on a working store is missing, or is intact and no
// longer changes. If no other host writes either, as when the first hypervisor returns after an
// outage, the record must be unchanged for three times staleAfter.
func hasStopped(v *storagebeat.View, staleAfter time.Duration) bool {
	return v.Missing || (v.Whole && (v.Moving == haven.No || v.Still || (!v.Lively && v.Age >= 3*staleAfter)))
}
