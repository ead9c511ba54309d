package predict

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	// RefreshTimeout bounds a refresh. It takes that long only if a device or a storage does not answer.
	RefreshTimeout = power.OperatorWait + time.Second/2
	// maxFullRefreshHosts is the size of the largest cluster in which a refresh checks every VM again.
	maxFullRefreshHosts = 32
	// surveyFreshFor is the least time between two such checks.
	surveyFreshFor = 10 * time.Second
	// retestPollInterval is how often an agent looks for fence devices whose retest is due.
	retestPollInterval = 2 * time.Second
)

// Refresh repeats the checks that the prediction rests on. If another refresh is running, it waits
// for that one instead.
func (pl *Planner) Refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, RefreshTimeout)
	defer cancel()
	running := len(pl.refreshing) > 0
	select {
	case pl.refreshing <- struct{}{}:
		defer func() { <-pl.refreshing }()
	case <-ctx.Done():
		return
	}
	m, hosts := pl.readyTerm(), pl.d.Config.Current().Hypervisors()
	if m == nil || running {
		return
	}
	// Only the fence devices of connected hosts are tested, because a recovery may need the others.
	up := slices.DeleteFunc(slices.Clone(hosts), func(id haven.HostID) bool { return !m.LastInput().Hosts[id].Connected })
	var wg sync.WaitGroup
	wg.Go(func() { pl.d.Power.Refresh(ctx, up) })
	wg.Go(func() { pl.askStandbys(ctx, m, true) })
	wg.Go(func() { pl.d.LockTests.Refresh(ctx) })
	if len(hosts) <= maxFullRefreshHosts {
		if time.Since(pl.surveyed) >= surveyFreshFor && !pl.startingVMs() {
			pl.surveyed = time.Now()
			pl.d.Survey.Round(ctx, m, hosts)
		}
		pl.planEachFailure(ctx, m)
	}
	wg.Wait()
	if len(hosts) <= maxFullRefreshHosts && len(pl.d.Config.Current().LockRelease) > 0 {
		pl.planEachFailure(ctx, m) // again, to include the lock release tests that have just finished
	}
}

// startingVMs reports whether VMs are being started, or are about to be. A start uses the same
// disk readers as a check, and must not queue behind one.
func (pl *Planner) startingVMs() (starting bool) {
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			starting = starting || (vm.Phase != ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning && vm.Hold.Reason == "")
		}
	})
	return starting
}

// RunDeviceRetests tests unreachable fence devices more often than usual. Otherwise the status would
// report a repaired device as faulty until its next regular test. The master retests the devices of all
// hosts. The other voters retest the master's, because they would have to fence it.
func (pl *Planner) RunDeviceRetests(ctx context.Context) {
	master.Repeat(ctx, retestPollInterval, func() time.Duration {
		if leader, known := pl.d.Consensus.Master(); pl.d.Consensus.IsMaster() {
			pl.d.Power.RefreshUnreachable(ctx, pl.d.Hosts.All())
		} else if known && pl.d.Consensus.Election.Votes() {
			pl.d.Power.RefreshUnreachable(ctx, []haven.HostID{leader})
		}
		return 0
	})
}
