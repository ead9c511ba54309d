package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// The host reports while the master is still saving the settings that no longer list it.
func TestRemovedHostDoesNotRegisterAgain(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, Founders: 3, VMs: 1, PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Join(c.At(4))
		wantMembers(c)
		c.Master().DelaySettings(time.Second)
		drain(c, c.At(4), client.Act{Drain: true})
		c.At(4).Scrap()
		wantMembers(c)
	}})
}
