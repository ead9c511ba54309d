package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// A store that never had a host's heartbeat shows nothing about that host, so the other store decides.
func TestHungHostIsFencedAlthoughOneStoreNeverHadItsHeartbeat(t *testing.T) {
	race.Skip(t)
	for name, hosts := range map[string]int{"two hosts": 2, "three hosts": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sim.Scenario{Seed: 1, Hosts: hosts, VMs: hosts, Stores: 2, PlainHelpers: true, Unsettled: true}
			s.Datastores = []sim.Datastore{{Store: 1}, {Store: 2}}
			s.Script = func(c *sim.Cluster) {
				if hosts == 2 {
					c.Until("the store's vote", time.Minute, c.StoreVotes)
				}
				master := c.Master()
				for _, h := range c.Hosts() {
					if h != master {
						c.BreakDatastore(h, 2, sim.StoreSecond)
					}
				}
				c.Sleep(30 * time.Second)
				c.Fail(master, sim.Hang)
				c.Recovered(time.Minute, master.N())
			}
			run(t, s)
		})
	}
}
