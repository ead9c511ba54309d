package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

// crashAgentOfArmedHost returns a follower whose helper has taken over the feeding.
func crashAgentOfArmedHost(c *sim.Cluster) *sim.Host {
	untilHealthy(c)
	c.Sleep(10 * time.Second)
	h := c.Follower()
	if !h.WatchdogRuns() {
		c.Broken("the watchdog of %s does not run", h.ID)
	}
	h.KillAgent()
	c.Sleep(5 * time.Second)
	return h
}

// The simulator's checks fail if the master takes a proof for a host that still runs (P2).
func TestStoppedHelperDisarmsTheWatchdogOfACrashedAgent(t *testing.T) {
	for _, fast := range []bool{false, true} {
		run(t, sim.Scenario{Seed: 1, VMs: 3, Watchdogs: true, FastWatchdogs: fast, Script: func(c *sim.Cluster) {
			h := crashAgentOfArmedHost(c)
			boot := h.Boot()
			c.BMCPort(h, true) // Only the watchdog could give a proof.
			h.StopHelper()
			c.Sleep(time.Minute)
			c.Isolate(h, true)
			c.Sleep(3 * time.Minute)
			c.Master().KillAgent() // The next master has only the store to go by.
			c.Sleep(time.Second)
			for _, other := range c.Hosts() {
				if other != h {
					other.StartAgent()
				}
			}
			c.Sleep(2 * time.Minute)
			if on := c.World.RunsOn(sim.VMID(h.N())); h.Boot() != boot || h.WatchdogRuns() || len(on) != 1 || on[0] != h.ID {
				c.Broken("reset: %v, armed: %v, its VM runs on %v", h.Boot() != boot, h.WatchdogRuns(), on)
			}
			c.Isolate(h, false)
			h.StartHelper()
			h.StartAgent()
			c.BMCPort(h, false)
			untilHealthy(c)
			c.Sleep(30 * time.Second)
			if h.Boot() != boot || !h.WatchdogRuns() {
				c.Broken("with a new agent, reset: %v, armed: %v", h.Boot() != boot, h.WatchdogRuns())
			}
		}})
	}
}

func TestStoppedHelperLeavesTheWatchdogArmedOtherwise(t *testing.T) {
	t.Run("no store", func(t *testing.T) {
		for _, fault := range []sim.StoreFault{sim.StoreFails, sim.StoreHangs, sim.StoreReadOnly} {
			run(t, sim.Scenario{Seed: 1, VMs: 3, Watchdogs: true, Script: func(c *sim.Cluster) {
				h := crashAgentOfArmedHost(c)
				boot := h.Boot()
				c.Store(h, fault)
				h.StopHelper()
				c.Sleep(10 * time.Second)
				if h.Boot() == boot {
					c.Broken("%s was not reset, although its store %s", h.ID, fault)
				}
				c.Store(h, "")
			}})
		}
	})
	t.Run("the agent runs", func(t *testing.T) {
		run(t, sim.Scenario{Seed: 1, VMs: 3, Watchdogs: true, Script: func(c *sim.Cluster) {
			h := crashAgentOfArmedHost(c)
			boot := h.Boot()
			h.StartAgent()
			c.Sleep(5 * time.Second)
			h.StopHelper()
			if !h.WatchdogRuns() {
				c.Broken("the helper stopped the watchdog of a running agent")
			}
			c.Sleep(time.Minute)
			if h.Boot() != boot {
				c.Broken("%s was reset", h.ID)
			}
			h.StartHelper()
		}})
	})
}
