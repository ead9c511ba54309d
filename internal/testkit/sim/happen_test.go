package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestVariantsHappen checks that every variant of a fault kind is drawn and has its intended effect.
// TestKindsHappen covers one variant of each kind.
func TestVariantsHappen(t *testing.T) {
	race.Skip(t)
	for _, tt := range []struct {
		kinds string
		seed  uint64
		want  string
	}{
		{"left paused by hand", 5, "was interrupted and left it paused"},
		{"started before Haven", 2, "somebody started it there"},
		{"started before Haven", 5, "by hand while it has the order"},
		{"freeze + power-off asked for", 2, "fence/off: <nil>"},
		{sim.Outlet, 9, "answers nobody"},
		{sim.Outlet, 3, "an outlet is switched, on: false"},
		{sim.Outlet, 2, "takes commands and stays on"},
		{sim.Outlet, 5, "a board of it is slow"},
		{sim.Outlet, 18, "an outlet of it: "},
	} {
		t.Run(tt.kinds, func(t *testing.T) {
			t.Parallel()
			r := run(t, together(sim.Scenario{Seed: tt.seed, VMs: 3, PlainHelpers: true}, strings.Split(tt.kinds, " + ")...))
			if story := r.Transcript(true); !strings.Contains(story, tt.want) {
				t.Errorf("nothing says %q:\n%s", tt.want, story)
			}
		})
	}
}

// TestFenceWithoutStore guards P5 and P7: without a store or information about disk activity, a hung host
// is fenced only if the configuration allows it.
func TestFenceWithoutStore(t *testing.T) {
	race.Skip(t)
	for name, config := range map[string]func(string) string{"set": fenceWithoutStore, "not set": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: true, PlainHelpers: true, Unsettled: true, Config: config, Script: func(c *sim.Cluster) {
				h := c.Follower()
				c.BlindDisks(true)
				h.Freeze(true)
				if config == nil {
					c.Calm(30 * time.Second)
					held(c, h, haven.HoldNeedsOperator, time.Second)
					return
				}
				c.Recovered(30*time.Second, h.N())
				commands(c, 1)
			}})
		})
	}
}

// TestSecondStoreIsNoLife guards P1 and P2: heartbeats written to a different store do not feed a watchdog
// that was declared for the original store. The host is reset before it is proved dead.
func TestSecondStoreIsNoLife(t *testing.T) {
	race.Skip(t)
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Watchdogs: true, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		sim.Kill(h.BMC)
		c.Isolate(h, true)
		c.Store(h, sim.StoreSecond)
		c.Recovered(2*time.Minute, h.N())
		byTime(c, h)
	}})
}
