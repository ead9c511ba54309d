package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// countDropouts returns how often the master's verdict on h leaves healthy during the given time.
func countDropouts(c *sim.Cluster, h *sim.Host, during time.Duration) (n int) {
	master := c.Master().Agent()
	was := master.Verdict(h.ID)
	for end := c.Now() + during; c.Now() < end; {
		c.Sleep(5 * time.Millisecond)
		is := master.Verdict(h.ID)
		if was == haven.VerdictHealthy && is != haven.VerdictHealthy {
			n++
		}
		was = is
	}
	return n
}

// One loss of the stores is one dropout, whatever the master itself can read. Several would mark the host as
// unstable.
func TestOneLossOfStorageIsOneDropout(t *testing.T) {
	for name, tt := range map[string]struct {
		onMaster, onFollower sim.StoreFault
		most                 int
	}{
		"unmounted on the master":                {onMaster: sim.StoreUnmounted, most: 1},
		"hangs on the master":                    {onMaster: sim.StoreHangs, most: 1},
		"unmounted on a follower":                {onFollower: sim.StoreUnmounted, most: 1},
		"unmounted on the master and a follower": {onMaster: sim.StoreUnmounted, onFollower: sim.StoreUnmounted, most: 1},
		// After the repair, a write that had timed out may overwrite a newer heartbeat. That is a second failure.
		"times out on the master": {onMaster: sim.StoreLags, most: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 4, VMs: 3, PoolApart: true, Unsettled: true, Script: func(c *sim.Cluster) {
				master, follower := c.Master(), c.Follower()
				h := master
				if tt.onFollower != "" {
					h = follower
				}
				c.Calm(10 * time.Second)
				c.Store(master, tt.onMaster)
				c.Store(follower, tt.onFollower)
				c.After(15*time.Second, func() { c.AllStores("") })
				if n := countDropouts(c, h, 30*time.Second); n < 1 || n > tt.most {
					c.Broken("%s dropped out %d times, want from 1 to %d", h.ID, n, tt.most)
				}
				if v := master.Agent().Verdict(h.ID); v != haven.VerdictHealthy {
					c.Broken("%s is %s with its storage back, want healthy", h.ID, v)
				}
			}})
		})
	}
}
