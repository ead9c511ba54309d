package predict

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
)

const (
	// diskTestInterval is how often a voter tests whether it can see the activity of other hosts' disks.
	diskTestInterval = 20 * time.Second
	diskTestTimeout  = 2 * time.Second
)

// diskTest is the result of DiskProbe.TestDisks. It is immutable.
type diskTest struct {
	at     time.Time
	hosts  []haven.HostID
	unseen map[haven.HostID]string
}

// needsIdleDisks reports whether the detector declares a host failed only once its disks are idle.
func (pl *Planner) needsIdleDisks() bool {
	cfg := pl.d.Config.Current()
	return len(cfg.Heartbeat.Stores) == 0 && !cfg.FenceWithoutStore
}

// watchedHosts returns the hosts whose disks the detector is watching, and has seen change.
func (pl *Planner) watchedHosts(m *master.Term) []haven.HostID {
	views := m.LastInput().Hosts
	return slices.DeleteFunc(slices.Clone(pl.d.Config.Current().Hypervisors()), func(id haven.HostID) bool { return !views[id].DisksActive() })
}

// testDisks tests whether this agent can observe writes to the VM disks of the given hosts, or of all
// hypervisors if needsIdleDisks. It returns the reason for each host where it cannot. The previous result
// is reused for diskTestInterval, and while VMs are starting.
func (pl *Planner) testDisks(ctx context.Context, hosts []haven.HostID) map[haven.HostID]string {
	if pl.needsIdleDisks() {
		hosts = pl.d.Config.Current().Hypervisors()
	}
	if last := pl.diskTest.Load(); last != nil && slices.Equal(last.hosts, hosts) && (len(hosts) == 0 || time.Since(last.at) < diskTestInterval || pl.startingVMs()) {
		return last.unseen
	}
	limited, cancel := context.WithTimeout(ctx, diskTestTimeout)
	defer cancel()
	test := &diskTest{time.Now(), hosts, pl.d.DiskProbe.TestDisks(limited, hosts)}
	if ctx.Err() == nil {
		pl.diskTest.Store(test)
	}
	return test.unseen
}

// whyDisksUnobservable covers the hosts whose failure detection depends on the activity of their VMs' disks. For
// each, it returns why no voter can observe that activity, or "" if no obstacle is known. others holds the
// answers of the other voters.
func (pl *Planner) whyDisksUnobservable(m *master.Term, others map[haven.HostID]standby) map[haven.HostID]string {
	hosts := pl.watchedHosts(m)
	if pl.needsIdleDisks() {
		hosts = pl.d.Config.Current().Hypervisors()
	}
	if len(hosts) == 0 {
		return nil
	}
	tested := map[haven.HostID]string{}
	if own := pl.diskTest.Load(); own != nil {
		maps.Copy(tested, own.unseen)
	}
	for _, voter := range slices.Sorted(maps.Keys(others)) {
		for id, why := range others[voter].DisksUnseen {
			if _, known := tested[id]; !known || why == "" { // One observer is enough.
				tested[id] = why
			}
		}
	}
	all := pl.d.DiskProbe.UnobservableHosts(hosts)
	for _, id := range hosts {
		all[id] = cmp.Or(all[id], tested[id])
	}
	return all
}
