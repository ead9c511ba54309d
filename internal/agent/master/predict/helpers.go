package predict

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
)

// Limits of the master's probes of helpers.
const (
	helperInterval  = 5 * time.Second
	helperTimeout   = 3 * time.Second
	helpersPerRound = 32
)

// RunHelperChecks is the master's task that finds hosts whose helper, the small service beside the agent,
// has stopped. It probes only the helpers whose storage heartbeats it does not see, so usually none.
func (pl *Planner) RunHelperChecks(ctx context.Context, m *master.Term) {
	if pl.d.Helper == nil {
		return
	}
	defer pl.helpersDown.Clear()
	tick := time.NewTicker(helperInterval)
	defer tick.Stop()
	for first := 0; ; first += helpersPerRound {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		hosts := pl.silentHelpers(m)
		var probes sync.WaitGroup
		for i := range min(len(hosts), helpersPerRound) {
			probes.Go(func() { pl.probeHelper(ctx, hosts[(first+i)%len(hosts)]) })
		}
		probes.Wait()
	}
}

// silentHelpers returns the hosts whose agent reports but whose helper's heartbeats are not seen. It
// removes all other hosts from helpersDown.
func (pl *Planner) silentHelpers(m *master.Term) (hosts []haven.HostID) {
	alive := map[haven.HostID]bool{}
	for _, snap := range pl.d.Heartbeats.Snapshots() {
		for i := range snap.Hosts {
			if h := &snap.Hosts[i]; h.Helper.Moving == haven.Yes {
				alive[h.Host] = true
			}
		}
	}
	for _, id := range pl.d.Hosts.Hypervisors() {
		if m.LastInput().Hosts[id].Connected && !alive[id] {
			hosts = append(hosts, id)
		} else {
			pl.helpersDown.Delete(id)
		}
	}
	return hosts
}

func (pl *Planner) probeHelper(ctx context.Context, host haven.HostID) {
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()
	if answers, _ := pl.d.Helper(ctx, host); answers == haven.No {
		pl.helpersDown.Store(host, true)
	} else {
		pl.helpersDown.Delete(host)
	}
}
