package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestTakenOutsideAndReadLate guards P1: while there is no master, a VM leaves the cluster and
// its host dies. Then a store comes back, with a heartbeat of before that nobody had read.
func TestTakenOutsideAndReadLate(t *testing.T) {
	race.Skip(t)
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 6, Stores: 2, PoolApart: true, Script: func(c *sim.Cluster) {
		h, master := c.Follower(), c.Master()
		others := func(f sim.StoreFault) {
			for _, o := range c.Hosts() {
				if o != h {
					c.FirstStore(o, f)
				}
			}
		}
		c.Isolate(h, true)
		c.Isolate(master, true)
		others(sim.StoreFails)
		c.Sleep(2 * time.Second)
		c.FirstStore(h, sim.StoreFails)
		c.Sleep(8 * time.Second)
		c.TakeOutside(h, h.N(), false)
		h.PowerOff(false)
		c.Sleep(15 * time.Second)
		others("")
		c.Sleep(5 * time.Second)
		c.Isolate(master, false)
		c.Recovered(3*time.Minute, h.N()+3)
	}})
}

// P1: while there is no master, a VM leaves the cluster and its host reboots. The new boot overwrites
// the heartbeats that show the migration. If the host has also lost the record on its disk, only the
// other hosts' memory of those heartbeats is left.
func TestTakenOutsideBeforeReboot(t *testing.T) {
	t.Parallel()
	for name, wiped := range map[string]bool{"data directory kept": false, "data directory lost": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 6, Script: func(c *sim.Cluster) {
				h, master := c.Follower(), c.Master()
				c.Isolate(h, true)
				c.Isolate(master, true)
				c.Sleep(10 * time.Second)
				h.KillAgent() // It would report the migration.
				c.TakeOutside(h, h.N(), false)
				h.PowerOff(false)
				if wiped {
					h.LoseData()
				}
				h.StartAgent()
				h.PowerOn()
				c.Sleep(15 * time.Second)
				c.Isolate(h, false)
				c.Isolate(master, false)
				c.Recovered(3*time.Minute, h.N()+3)
			}})
		})
	}
}

// P1: a VM leaves the cluster unheard, and all hosts reboot. Only the source's disk shows the migration.
func TestTakenOutsideBeforeOutage(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 6, NoHeartbeats: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		c.Isolate(h, true)
		c.TakeOutside(h, h.N(), false)
		for _, o := range c.Hosts() {
			o.PowerOff(false)
			o.PowerOn()
		}
		c.Isolate(h, false)
		c.Recovered(time.Minute, h.N()+3)
	}})
}

// P1: without an agent, the helper saves the migration.
func TestTakenOutsideWithoutAnAgent(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 6, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		for _, o := range c.Hosts() {
			if o.KillAgent(); o != h {
				o.PowerOff(false)
			}
		}
		c.TakeOutside(h, h.N(), false)
		h.PowerOff(false)
		h.PowerOn()
		c.Sleep(10 * time.Second) // The new boot overwrites its heartbeats.
		for _, o := range c.Hosts() {
			o.PowerOn()
			o.StartAgent()
		}
		c.Recovered(time.Minute, h.N()+3)
	}})
}

// P1: while there is no master, more VMs leave the cluster than the list of departures can name.
func TestMoreTakenOutsideThanAreListed(t *testing.T) {
	t.Parallel()
	const taken = len(haven.Departures{}) + 1
	for name, reboots := range map[string]bool{"its host dies": false, "its host reboots": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3 * taken, Script: func(c *sim.Cluster) {
				h, master := c.Follower(), c.Master()
				c.Isolate(h, true)
				c.Isolate(master, true)
				c.Sleep(10 * time.Second)
				for i := range taken {
					c.TakeOutside(h, h.N()+3*i, false)
				}
				h.PowerOff(false)
				if reboots {
					h.PowerOn()
				}
				c.Sleep(15 * time.Second)
				c.Isolate(h, false)
				c.Isolate(master, false)
				c.Sleep(3 * time.Minute) // The simulator fails if one of them is started.
			}})
		})
	}
}
