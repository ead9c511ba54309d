package sim_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// restartAgents makes all agents forget their readings.
func restartAgents(c *sim.Cluster) {
	for _, step := range []func(*sim.Host){(*sim.Host).KillAgent, (*sim.Host).StartAgent} {
		for _, h := range c.Hosts() {
			step(h)
		}
		c.Sleep(time.Second)
	}
}

func trustedDevices(c *sim.Cluster, h *sim.Host, n int) {
	c.Until("the ledger's trust", 2*time.Minute, func() bool {
		got := -1
		c.Ledger(func(s *ledger.State) { got = len(s.Hosts[h.ID].Power.Storage) })
		return got == n
	})
}

// distrusted returns host 2 after its devices have lost their trust.
func distrusted(c *sim.Cluster) *sim.Host {
	h := notMaster(c, 2)
	trustedDevices(c, h, 2)
	c.BreakCuts(sim.CutUnseen)
	trustedDevices(c, h, 0)
	return h
}

func TestStorageTrust(t *testing.T) {
	for name, script := range map[string]func(c *sim.Cluster){
		"it is written once": func(c *sim.Cluster) {
			trustedDevices(c, notMaster(c, 2), 2)
			var writes atomic.Int32
			c.On(func(e sim.Event) {
				if committed[ledger.TrustStorage](e) {
					writes.Add(1)
				}
			})
			restartAgents(c)
			if c.Sleep(3 * time.Minute); writes.Load() > 0 {
				c.Broken("%d more writes", writes.Load())
			}
		},
		"one host stays dark after an outage of the room": func(c *sim.Cluster) {
			h := notMaster(c, 2)
			for _, each := range c.Hosts() {
				each.PowerOff(true)
			}
			c.BreakCuts(sim.CutUnseen)
			c.Sleep(time.Minute)
			c.At(1).PowerOn()
			c.At(3).PowerOn()
			movedOff(c, h, 17*time.Minute, 2) // A heartbeat that was never seen changing is stale after 15 minutes.
		},
		"a master whose agent has restarted": func(c *sim.Cluster) {
			trustedDevices(c, c.At(2), 2)
			c.BreakCuts(sim.CutNoStatus)
			restartAgents(c)
			c.Sleep(30 * time.Second)
			h := notMaster(c, 2)
			c.Once(committed[ledger.BeginCut], func(sim.Event) { c.After(0, func() { c.BreakCuts(sim.CutUnseen) }) })
			stall(h)
			movedOff(c, h, time.Minute, 2)
		},
		"off for a live host withdraws it": func(c *sim.Cluster) {
			h := notMaster(c, 3)
			trustedDevices(c, h, 2)
			h.SetAccess(sim.LUN, false)
			trustedDevices(c, h, 1)
			h.SetAccess(sim.LUN, true)
			trustedDevices(c, h, 2)
		},
		"an untrusted device is read before it is switched off": func(c *sim.Cluster) {
			h := distrusted(c)
			c.BreakCuts(sim.CutNoStatus)
			stall(h)
			if c.Calm(time.Minute); c.Count(sim.CutSent) > 0 {
				c.Broken("off was sent")
			}
			c.BreakCuts("")
			movedOff(c, h, 70*time.Second, 2)
		},
		"a first on is committed before the off": func(c *sim.Cluster) {
			h := distrusted(c)
			var trusted atomic.Bool
			c.Once(committed[ledger.BeginCut], func(sim.Event) { c.After(0, func() { c.BreakCuts("") }) })
			c.On(func(e sim.Event) {
				if cmd, is := e.Command.(ledger.TrustStorage); is && cmd.Host == h.ID && cmd.Fingerprint != "" {
					trusted.Store(true)
				}
				if e.What == sim.CutSent && !trusted.Load() {
					c.Broken("the next master would not trust the device")
				}
			})
			stall(h)
			movedOff(c, h, time.Minute, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{VMs: 3, Cuts: true, PlainHelpers: true, Script: script})
		})
	}
}
