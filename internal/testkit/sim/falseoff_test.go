package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// P2: a BMC that reported off for a running host proves nothing when that host hangs later.
func TestFalseOffProvesNothingLater(t *testing.T) {
	for name, onlyHelper := range map[string]bool{"under a new master": false, "when only the helper answered": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: onlyHelper, PlainHelpers: true, Script: func(c *sim.Cluster) {
				h, master := c.Follower(), c.Master()
				if onlyHelper {
					h.KillAgent()
					c.Sleep(15 * time.Second)
				}
				c.Lie(h, haven.PowerOff)
				c.Sleep(35 * time.Second) // The devices are tested every 20 s.
				h.Freeze(true)
				if !onlyHelper {
					master.KillAgent()
					master.StartAgent()
				}
				c.Sleep(40 * time.Second)
				if n := c.Count(sim.StartCall); n > 0 {
					c.Broken("%d starts, want none", n)
				}
			}})
		})
	}
}
