package predict

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/power"
)

const (
	// RefreshTimeout bounds a refresh. It takes that long only if a device or a storage does not answer.
	RefreshTimeout = power.OperatorWait + time.Second/2
	// refreshHosts is the size of the largest cluster in which a refresh checks every VM again.
	refreshHosts = 32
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
	// The devices of a host in trouble are left to the recovery.
	up := slices.DeleteFunc(slices.Clone(hosts), func(id haven.HostID) bool { return !m.LastInput().Hosts[id].Connected })
	var wg sync.WaitGroup
	wg.Go(func() { pl.d.Power.Refresh(ctx, up) })
	wg.Go(func() { pl.askStandbys(ctx, m, true) })
	if len(hosts) <= refreshHosts {
		pl.d.Survey.Round(ctx, m, hosts)
		pl.planEachFailure(ctx, m)
	}
	wg.Wait()
}
