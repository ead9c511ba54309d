package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestCabling plays outlets whose off is not the host's. The checker reports a proof about a
// host that still has power (P1, P2).
func TestCabling(t *testing.T) {
	for i, tt := range []struct {
		name   string
		script func(c *sim.Cluster, h *sim.Host)
	}{
		{"miscabled", func(c *sim.Cluster, h *sim.Host) {
			sim.Miscable(h)
			h.Freeze(true)
			c.Recovered(2*time.Minute, h.N())
			commands(c, 3)
		}},
		{"miscabled, and already off when the host hangs", func(c *sim.Cluster, h *sim.Host) {
			sim.Miscable(h)
			h.Freeze(true)
			h.Outlets[0].Switch(false)
			h.Outlets[1].Switch(false)
			c.Recovered(2*time.Minute, h.N())
			commands(c, 1)
		}},
		{"an outlet stays on, and the BMC switches the host off", func(c *sim.Cluster, h *sim.Host) {
			sim.Slow(h.Outlets[1], 60*time.Millisecond, 0, time.Hour)
			h.Freeze(true)
			c.Recovered(3*time.Minute, h.N())
			if why := proofDetail(c, h); !strings.Contains(why, `the BMC reports "off"`) && !strings.Contains(why, "its BMC reports power off") {
				c.Broken("proved by %s", why)
			}
		}},
		{"one slow reading overlaps two of the other outlet", func(c *sim.Cluster, h *sim.Host) {
			a, b := h.Outlets[0], h.Outlets[1]
			sim.Kill(h.BMC)
			sim.Slow(b, 4*time.Second, 0, time.Second)
			h.Freeze(true)
			a.Switch(false)
			c.Once(sim.Is(sim.BMCReadOff), func(sim.Event) {
				c.After(500*time.Millisecond, func() { _ = c.Operate(client.FencePath(h.ID, haven.ActionStatus), client.Act{}) })
				c.After(time.Second, func() { a.Switch(true) })
				c.After(3*time.Second, func() { b.Switch(false) })
			})
			c.Recovered(3*time.Minute, h.N())
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: uint64(7300 + i), VMs: 3, Supplies: 2, Script: func(c *sim.Cluster) {
				h := c.Follower()
				tt.script(c, h)
				once(c, 2, h.N())
			}})
		})
	}
}

// P6: attempts on a BMC that never answers send nothing, and leave the cap for other hosts.
func TestUnreachableBMCLeavesTheCap(t *testing.T) {
	run(t, sim.Scenario{Seed: 7310, VMs: 3, Script: func(c *sim.Cluster) {
		h := c.Follower()
		counted := func(want int) {
			c.Ledger(func(s *ledger.State) {
				if len(s.Fences) != want {
					c.Broken("the cap counts %+v, want %d", s.Fences, want)
				}
			})
		}
		sim.Kill(h.BMC)
		h.Freeze(true)
		held(c, h, haven.HoldFenceBlocked, 3*time.Minute)
		c.Sleep(time.Second)
		counted(0)
		sim.Revive(h.BMC)
		c.Recovered(2*time.Minute, h.N())
		counted(1)
	}})
}
