package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestTakenOutsideUnheard guards P1 and P7: a user takes a VM out of the cluster from a host
// that no master hears, and then that host dies. Its other VM is started, and this one is not.
func TestTakenOutsideUnheard(t *testing.T) {
	for name, silence := range map[string]func(c *sim.Cluster, h *sim.Host){
		"cut off":          func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true) },
		"without an agent": func(_ *sim.Cluster, h *sim.Host) { h.KillAgent() },
		"while there is no master": func(c *sim.Cluster, h *sim.Host) {
			master := c.Master()
			c.Isolate(h, true)
			c.Isolate(master, true)
			c.After(20*time.Second, func() { c.Isolate(master, false) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 6, Script: func(c *sim.Cluster) {
				h := c.Follower()
				silence(c, h)
				c.Sleep(10 * time.Second)
				c.TakeOutside(h, h.N(), false)
				h.PowerOff(false)
				c.Recovered(3*time.Minute, h.N()+3)
			}})
		})
	}
}

// TestNotTakenOutside guards P7: a VM whose migration from a host that is cut off has failed is
// started elsewhere when that host dies.
func TestNotTakenOutside(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		h := c.Follower()
		c.Isolate(h, true)
		c.Sleep(10 * time.Second)
		c.TakeOutside(h, h.N(), true)
		c.Sleep(15 * time.Second)
		h.PowerOff(false)
		c.Recovered(time.Minute, h.N())
	}})
}
