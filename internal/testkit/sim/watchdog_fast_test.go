package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func declaredBound(c *sim.Cluster, h *sim.Host, want time.Duration) {
	c.Until("a watchdog deadline of "+want.String(), time.Minute, func() (ok bool) {
		c.Ledger(func(s *ledger.State) { ok = s.Hosts[h.ID].Watchdog.Bound == want })
		return ok
	})
}

func noReset(c *sim.Cluster) {
	c.Sleep(30 * time.Second)
	if n := c.Count(sim.WatchdogFired); n > 0 {
		c.Broken("%d resets of a healthy host", n)
	}
}

// lateReset cuts a host off and delays its reset as far as possible. The checker fails the run if
// the proof comes first.
func lateReset(c *sim.Cluster, h *sim.Host, bound time.Duration) {
	declaredBound(c, h, bound)
	sim.Kill(h.BMC)
	h.WorstLastPet()
	c.Silence(h, true)
	cut := c.Now()
	c.Until("the reset", time.Minute, func() bool { return c.Count(sim.WatchdogFired) > 0 })
	if took := c.Now() - cut; took < bound-3*time.Second || took > bound+500*time.Millisecond {
		c.Broken("reset after %s with a deadline of %s", took, bound)
	}
	c.Recovered(2*time.Minute, h.N())
	byTime(c, h)
}

// TestFastWatchdog plays the recommended setting: keep_open, a timeout of 8 s and a silence of 3 s.
func TestFastWatchdog(t *testing.T) {
	const held, notHeld = 19 * time.Second, 27 * time.Second
	for name, script := range map[string]func(c *sim.Cluster, h *sim.Host){
		"mains lost": func(c *sim.Cluster, h *sim.Host) {
			cut := c.Now()
			h.PowerOff(true)
			c.Recovered(2*time.Minute, h.N())
			byTime(c, h)
			if took := c.Now() - cut; took > 24*time.Second {
				c.Broken("recovered after %s", took)
			}
		},
		"the latest reset": func(c *sim.Cluster, h *sim.Host) { lateReset(c, h, held) },
		"the latest reset without a holder": func(c *sim.Cluster, h *sim.Host) {
			h.HolderDown(true)
			h.PowerOff(false)
			c.Recovered(2*time.Minute, h.N())
			h.PowerOn()
			declaredBound(c, h, notHeld)
			c.UserStart(h, 9)
			c.Sleep(10 * time.Second)
			sim.Kill(h.BMC)
			h.WorstLastPet()
			c.Silence(h, true)
			c.Recovered(2*time.Minute, 9)
		},
		"the holder comes late": func(c *sim.Cluster, h *sim.Host) {
			h.HolderDown(true)
			h.PowerOff(false)
			h.PowerOn()
			declaredBound(c, h, notHeld)
			h.HolderDown(false)
			declaredBound(c, h, held)
			noReset(c)
		},
		"stalls of 7 s": func(c *sim.Cluster, h *sim.Host) {
			for i := range 4 {
				h.Freeze(true)
				c.Sleep(7 * time.Second)
				h.Freeze(false)
				c.Sleep(15*time.Second + time.Duration(i)*70*time.Millisecond)
			}
			noReset(c)
		},
		"the agent is down for 6 s": func(c *sim.Cluster, h *sim.Host) {
			h.KillAgent()
			c.Sleep(6 * time.Second)
			h.StartAgent()
			noReset(c)
			lateReset(c, h, held)
		},
		"a change of master without any store": func(c *sim.Cluster, _ *sim.Host) {
			c.AllStores(sim.StoreHangs)
			c.Sleep(10 * time.Second)
			killFor(c, c.Master(), 2*time.Second)
			noReset(c)
			c.AllStores("")
		},
		"every path is lost for 8 s": func(c *sim.Cluster, h *sim.Host) {
			sim.Kill(h.BMC)
			c.Silence(h, true)
			c.Sleep(8 * time.Second)
			c.Silence(h, false)
			noReset(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 7750, VMs: 3, Watchdogs: true, FastWatchdogs: true, Script: func(c *sim.Cluster) {
				h := c.Follower()
				declaredBound(c, h, held)
				script(c, h)
			}})
		})
	}
}
