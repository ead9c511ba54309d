package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/test/race"
)

// TestSuspectThatLives guards P1 and P4: a host is only suspected for the first seconds of a silence,
// whatever else of it lives. Without force an operator neither powers it off then nor calls it dead.
func TestSuspectThatLives(t *testing.T) {
	race.Skip(t)
	for name, tt := range map[string]struct {
		noBeats bool
		silence func(c *sim.Cluster, h *sim.Host)
	}{
		"its helper answers": {true, func(_ *sim.Cluster, h *sim.Host) { h.KillAgent() }},
		"a neighbour reads its beats": {false, func(c *sim.Cluster, h *sim.Host) {
			c.Store(c.Master(), sim.StoreFails)
			c.Isolate(h, true)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, NoBeats: tt.noBeats, PoolApart: true, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
				h := c.Slave()
				tt.silence(c, h)
				for range 10 {
					c.Sleep(time.Second)
					for _, path := range []string{"/v1/hosts/" + string(h.ID) + "/confirm-dead", client.FencePath(h.ID, haven.ActionOff)} {
						if c.Operate(path, client.Act{By: "sim", Reason: "it looks dead"}) == nil {
							c.Broken("%s is taken", path)
							return
						}
					}
				}
			}})
		})
	}
}
