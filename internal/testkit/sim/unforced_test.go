package sim_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestSuspectThatLives guards P1 and P4: a host is only suspected for the first seconds of a silence,
// whatever else of it lives. Without force an operator neither powers it off then nor calls it dead.
func TestSuspectThatLives(t *testing.T) {
	race.Skip(t)
	for name, tt := range map[string]struct {
		noHeartbeats bool
		silence      func(c *sim.Cluster, h *sim.Host)
	}{
		"its helper answers": {true, func(_ *sim.Cluster, h *sim.Host) { h.KillAgent() }},
		"a neighbour reads its beats": {false, func(c *sim.Cluster, h *sim.Host) {
			c.Store(c.Master(), sim.StoreFails)
			c.Isolate(h, true)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: tt.noHeartbeats, PoolApart: true, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
				h := c.Follower()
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
	repeatIn := regexp.MustCompile(`cannot check whether .* Repeat the command in (\d+) s`)
	isolate := func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true) }
	powerOff := func(_ *sim.Cluster, h *sim.Host) { h.PowerOff(false) }
	for name, tt := range map[string]struct {
		fault   func(c *sim.Cluster, h *sim.Host)
		store   sim.StoreFault // of the master
		rarely  bool           // Heartbeats are too rare to be watched within one request.
		refused bool
	}{
		"answers on the network":            {fault: func(c *sim.Cluster, h *sim.Host) { c.Store(h, sim.StoreFails) }, refused: true},
		"writes heartbeats":                 {fault: isolate, refused: true},
		"writes heartbeats rarely":          {fault: isolate, rarely: true, refused: true},
		"writes heartbeats to a slow store": {fault: isolate, store: sim.StoreSlow, refused: true},
		"is off":                            {fault: powerOff},
		"is off with rare heartbeats":       {fault: powerOff, rarely: true},
		"is off with a slow store":          {fault: powerOff, store: sim.StoreSlow},
		"is off with a hung store":          {fault: powerOff, store: sim.StoreHangs},
	} {
		for _, command := range []string{"confirm-dead", "fence/off", "release", "remove"} {
			if command == "remove" && !tt.refused {
				continue // It also needs a confirmation that the host is off.
			}
			t.Run(name+" "+command, func(t *testing.T) {
				t.Parallel()
				s := sim.Scenario{Seed: 1, VMs: 3, PoolApart: true, Unsettled: true}
				if tt.rarely {
					s.Config = slowHeartbeats
				}
				s.Script = func(c *sim.Cluster) {
					master, h := c.Master(), c.Follower()
					for _, each := range c.Hosts() {
						each.KillAgent()
					}
					tt.fault(c, h)
					c.Store(master, tt.store)
					c.RecoverQuorum(master)
					c.Until("a master", time.Minute, func() bool { return c.Master() != nil })
					path, act := "/v1/hosts/"+string(h.ID)+"/"+command, client.Act{By: "sim", Reason: "it looks dead"}
					err := c.Operate(path, act)
					if advice := repeatIn.FindStringSubmatch(fmt.Sprint(err)); advice != nil && tt.rarely {
						wait, _ := time.ParseDuration(advice[1] + "s")
						c.Sleep(wait)
						err = c.Operate(path, act)
					}
					if (err != nil) != tt.refused || err != nil && !strings.Contains(err.Error(), "use --force") {
						c.Broken("%s: got the error %v, want a refusal for a sign of life: %t", command, err, tt.refused)
					}
				}
				run(t, s)
			})
		}
	}
}
