package predict

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

// Quorum returns the state of the voters, from which [recovery.Facts.NoQuorum] works out whether the
// cluster would keep its quorum without certain hosts.
func (pl *Planner) Quorum() recovery.Facts {
	return pl.voterFacts(pl.standbys.current(pl.d.Master.CurrentTerm(), time.Now()))
}

// FenceFaults returns the failed tests of a host's fence devices. Readiness leaves them out while the
// host is empty and in maintenance.
func (pl *Planner) FenceFaults(host haven.HostID) (all []client.ReadinessProblem) {
	m, now := pl.readyTerm(), time.Now()
	if m == nil {
		return nil
	}
	levels, storage := pl.devicesOf(m, host, now, pl.standbys.current(m, now))
	for _, d := range append(slices.Concat(levels...), storage...) {
		if d.Failure != fencing.FailureNone {
			all = append(all, failover.Problem(recovery.Obstacle{Host: host, Fault: recovery.FaultDevice, Device: d}))
		}
	}
	return all
}
