package sim_test

import (
	"strings"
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

// TestNewMasterChecksHostFirst guards P1 and P4. A master that has only just started has no evidence
// about a host, which does not mean that the host is silent.
func TestNewMasterChecksHostFirst(t *testing.T) {
	race.Skip(t)
	slowHeartbeats := strings.NewReplacer("heartbeat:\n", "heartbeat:\n  interval: 5s\n  stale_after: 20s\n", "detection: {", "detection: {silence: 25s, ").Replace
	for name, tt := range map[string]struct {
		fault   func(c *sim.Cluster, h *sim.Host)
		config  func(yaml string) string
		refused bool
	}{
		"answers on the network":   {func(c *sim.Cluster, h *sim.Host) { c.Store(h, sim.StoreFails) }, nil, true},
		"writes heartbeats":        {func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true) }, nil, true},
		"writes heartbeats rarely": {func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true) }, slowHeartbeats, true},
		"is off":                   {func(_ *sim.Cluster, h *sim.Host) { h.PowerOff(false) }, nil, false},
	} {
		for _, command := range []string{"confirm-dead", "fence/off", "release"} {
			t.Run(name+" "+command, func(t *testing.T) {
				t.Parallel()
				run(t, sim.Scenario{Seed: 1, VMs: 3, Config: tt.config, PoolApart: true, Unsettled: true, Script: func(c *sim.Cluster) {
					master, h := c.Master(), c.Slave()
					for _, each := range c.Hosts() {
						each.KillAgent()
					}
					tt.fault(c, h)
					c.RecoverQuorum(master)
					c.Until("a master", time.Minute, func() bool { return c.Master() != nil })
					err := c.Operate("/v1/hosts/"+string(h.ID)+"/"+command, client.Act{By: "sim", Reason: "it looks dead"})
					if (err != nil) != tt.refused || err != nil && !strings.Contains(err.Error(), "is still") {
						c.Broken("%s: got the error %v, want a refusal for a sign of life: %t", command, err, tt.refused)
					}
				}})
			})
		}
	}
}
