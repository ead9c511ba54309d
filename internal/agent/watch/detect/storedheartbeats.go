package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/storagebeat"
)

// heartbeatsStopped reports whether a working store shows that a host writes nothing, and no store shows that it
// writes. A store that cannot be read shows neither (P5).
func heartbeatsStopped(snaps []storagebeat.Snapshot, host haven.HostID, cfg *config.Config) (stopped bool) {
	staleAfter := cfg.Heartbeat.StaleAfter
	for i := range snaps {
		health, h := &snaps[i].Health, snaps[i].Host(host)
		if h.Agent.Moving == haven.Yes || h.Helper.Moving == haven.Yes {
			return false
		}
		works := health.Readable == haven.Yes && health.OwnReadBack == haven.Yes && !cfg.StoreIsNew(snaps[i].Store)
		// A store that has just replaced another one lacks the records even of hosts that write.
		mayNotHaveWrittenYet := h.Agent.Missing && health.WatchedFor < staleAfter
		if works && !mayNotHaveWrittenYet && hasStopped(&h.Agent, staleAfter) && hasStopped(&h.Helper, staleAfter) {
			stopped = true
		}
	}
	return stopped
}

// hasStopped reports whether a writer's record on a working store is missing, or is intact and no
// longer changes.
func hasStopped(v *storagebeat.View, staleAfter time.Duration) bool {
	switch {
	case v.Missing:
		return true
	case !v.Whole: // A damaged record shows nothing.
		return false
	case v.Moving == haven.No, v.Still:
		return true
	default: // If no other host writes, as when the first hypervisor returns after an outage, only a long silence counts.
		return !v.Lively && v.Age >= 3*staleAfter
	}
}

// NobodyCouldTakeOver reports whether the stores show that all other hypervisors have stopped, so that none could
// restart this host's VMs. A host without a heartbeat on them may be running on other storage.
func (lp *Loop) NobodyCouldTakeOver() bool {
	hasGuests := false
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[lp.d.Host]
		hasGuests = h != nil && len(h.Guests) > 0
	})
	// A cloud manager may have hosts outside this cluster, and a bystander reads only some heartbeats.
	if hasGuests || lp.d.Heartbeats.Bystander() {
		return false
	}
	snaps, cfg := lp.d.Heartbeats.Snapshots(), lp.d.Config.Current()
	return !slices.ContainsFunc(lp.d.Hosts.Hypervisors(), func(id haven.HostID) bool {
		hasWritten := slices.ContainsFunc(snaps, func(s storagebeat.Snapshot) bool { return s.Host(id).Agent.Whole })
		return id != lp.d.Host && (!hasWritten || !heartbeatsStopped(snaps, id, cfg))
	})
}

// examineHeartbeats adds to a master's result what the heartbeats of troubled hosts show.
func (lp *Loop) examineHeartbeats(j *Result, snaps []storagebeat.Snapshot) {
	j.departures, j.heartbeatsStopped = map[haven.HostID][]knowledge.Departure{}, map[haven.HostID]bool{}
	for _, id := range j.troubled {
		j.heartbeatsStopped[id] = heartbeatsStopped(snaps, id, lp.config)
		j.departures[id] = lp.lists.Departures(j.At, snaps, id, j.Boots[id])
	}
	for id, heartbeats := range j.heartbeats {
		// A new boot can make a host look healthy.
		rebooted := slices.ContainsFunc(heartbeats, func(b knowledge.Heartbeat) bool { return b.Boot != j.Boots[id] })
		if _, done := j.departures[id]; rebooted && !done {
			j.departures[id] = lp.lists.Departures(j.At, snaps, id, j.Boots[id])
		}
	}
}
