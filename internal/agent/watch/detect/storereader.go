package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/storagebeat"
)

// StoreReader says what the stores alone show of each host, for an agent that reaches no master. It dates the
// heartbeats by its own earlier reads, so Read must be called about once in each heartbeat interval.
type StoreReader struct{ lists *heartbeatLists }

// NewStoreReader returns a reader that has read nothing.
func NewStoreReader(cfg *config.Config) *StoreReader {
	return &StoreReader{lists: newHeartbeatLists(maxListAge(cfg))}
}

// maxListAge returns how old a list of VMs can be when the write of its heartbeat begins.
func maxListAge(cfg *config.Config) time.Duration {
	return max(inventory.MaxAge, 2*cfg.Heartbeat.Interval)
}

// Read returns the given hypervisors, and then any other host that may be writing heartbeats: it may have joined while
// this one was off. A removed host leaves its last heartbeat behind, and is not returned.
//
// No probe confirms that a host is silent, so its heartbeats count as stopped only if every store shows that (P5).
func (r *StoreReader) Read(now time.Time, cfg *config.Config, snaps []storagebeat.Snapshot, hypervisors []haven.HostID) []*knowledge.Host {
	j := &Result{At: now, heartbeats: r.lists.Update(now, snaps), heartbeatsStopped: map[haven.HostID]bool{}}
	var joined []haven.HostID
	for id := range j.heartbeats {
		if !slices.Contains(hypervisors, id) && !stoppedOnAllStores(snaps, id, cfg) {
			joined = append(joined, id)
		}
	}
	slices.Sort(joined)
	var all []*knowledge.Host
	for _, id := range slices.Concat(hypervisors, joined) {
		j.heartbeatsStopped[id] = stoppedOnAllStores(snaps, id, cfg)
		all = append(all, j.Known(id, nil, LivenessInterval(cfg)))
	}
	return all
}

func stoppedOnAllStores(snaps []storagebeat.Snapshot, host haven.HostID, cfg *config.Config) bool {
	for i := range snaps {
		if !heartbeatsStopped(snaps[i:i+1], host, cfg) {
			return false
		}
	}
	return len(snaps) > 0
}
