package predict

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

const (
	// locksInterval is how often a host whose VMs have not changed is asked about its mounts.
	locksInterval = time.Minute
	// locksAtOnce is how many hosts are asked in one round.
	locksAtOnce = 8
)

// hostLocks caches how long the storage would keep the disk locks of a host's VMs after the host failed.
type hostLocks struct {
	vms            []haven.VMID
	Waits          []client.LockWait
	asked          time.Time
	lockTestsIndex uint64 // the log index of the cluster's newest lock release test at the time of asking
}

// refreshLocks queries the hosts whose answers are stale or whose VMs have changed, oldest first.
func (pl *Planner) refreshLocks(ctx context.Context, o recovery.PlanningInput, last map[haven.HostID]hostLocks) map[haven.HostID]hostLocks {
	now, vms := time.Now(), map[haven.HostID][]haven.VMID{}
	for _, vm := range o.VMs {
		vms[vm.Last] = append(vms[vm.Last], vm.ID)
	}
	var tests uint64
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, h := range s.Hosts {
			tests = max(tests, h.LockTestsIndex)
		}
	})
	all := map[haven.HostID]hostLocks{}
	var due []haven.HostID
	for _, h := range o.Hosts {
		known := last[h.ID]
		stale := now.Sub(known.asked) >= locksInterval || known.lockTestsIndex != tests
		if all[h.ID] = known; !slices.Equal(known.vms, vms[h.ID]) || (len(known.vms) > 0 && stale) {
			due = append(due, h.ID)
		}
	}
	slices.SortStableFunc(due, func(x, y haven.HostID) int { return all[x].asked.Compare(all[y].asked) })
	due = due[:min(len(due), locksAtOnce)]
	waits := pl.LockWaits(ctx, due)
	for _, id := range due {
		own := slices.DeleteFunc(slices.Clone(waits), func(w client.LockWait) bool { return w.Host != id })
		all[id] = hostLocks{vms: vms[id], Waits: own, asked: now, lockTestsIndex: tests}
	}
	return all
}
