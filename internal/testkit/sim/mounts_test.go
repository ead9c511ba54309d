package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

// bootBeforeNAS is a blackout after which the hosts have empty mount points.
func bootBeforeNAS(c *sim.Cluster) {
	untilHealthy(c)
	c.Sleep(10 * time.Second)
	for _, h := range c.Hosts() {
		h.PowerOff(true)
		c.DelayMounts(h, true)
	}
	c.Sleep(time.Minute)
	for _, h := range c.Hosts() {
		h.PowerOn()
	}
}

func TestVMsStartWhenLateMountsArrive(t *testing.T) {
	late := 40 * time.Minute // longer than all retries of a start that fails
	if testing.Short() {
		late = 4 * time.Minute
	}
	run(t, sim.Scenario{Seed: 1, VMs: 3, NFS: true, Script: func(c *sim.Cluster) {
		bootBeforeNAS(c)
		c.Calm(late)
		for _, h := range c.Hosts() {
			c.DelayMounts(h, false)
		}
		c.Recovered(time.Minute, 1, 2, 3)
	}})
}
