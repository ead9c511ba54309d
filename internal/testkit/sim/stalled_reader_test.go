package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// expectNoProof fails the script if the ledger has a proof that h is dead.
func expectNoProof(c *sim.Cluster, h *sim.Host) {
	read := c.Ledger(func(s *ledger.State) {
		if s.Hosts[h.ID].HasProof() {
			c.Broken("%s is proved dead while its helper writes heartbeats", h.ID)
		}
	})
	if !read {
		c.Broken("there is no master")
	}
}

// P2: a read that began during a stall returns a heartbeat that was written only just now. It does not show
// that the helper has stopped. The lengths of the stall vary how long that read takes, and when the helper
// writes next.
func TestFalseOffProvesNothingAfterAStall(t *testing.T) {
	for stall := 21 * time.Second; stall <= 22*time.Second; stall += 250 * time.Millisecond {
		t.Run(fmt.Sprint(stall), func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 2, VMs: 2, Unsettled: true, Script: func(c *sim.Cluster) {
				h, master := c.Follower(), c.Master()
				h.KillAgent()
				c.Sleep(15 * time.Second)
				master.Freeze(true)
				c.Isolate(h, true)
				c.Lie(h, haven.PowerOff)
				c.Sleep(stall)
				master.Freeze(false)
				c.Sleep(15 * time.Second)
				expectNoProof(c, h)
			}})
		})
	}
}

// P2: the master's slow read began long before the heartbeat was written. A neighbour that reads the same
// heartbeat a moment later does not show that it has stopped.
func TestFalseOffProvesNothingWhileTheMasterReadsSlowly(t *testing.T) {
	for wait := 11 * time.Second; wait < 13*time.Second; wait += 500 * time.Millisecond {
		t.Run(fmt.Sprint(wait), func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
				h := c.Follower()
				c.Store(c.Master(), sim.StoreSlow)
				c.Sleep(wait)
				c.Isolate(h, true)
				c.Lie(h, haven.PowerOff)
				c.Sleep(20 * time.Second)
				expectNoProof(c, h)
			}})
		})
	}
}
