package sim_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestKilledAtEachCall guards P1 and P7: whichever agent makes the k-th ledger entry, or call of
// a BMC or a VM manager, of some work dies right there, and the work is finished all the same.
func TestKilledAtEachCall(t *testing.T) {
	operate := func(c *sim.Cluster, path string, act any) {
		c.Until(path, time.Minute, func() bool { return c.Operate(path, act) == nil })
	}
	maintain := func(how string) func(*sim.Cluster, *sim.Host) {
		return func(c *sim.Cluster, h *sim.Host) {
			path := "/v1/hosts/" + string(h.ID) + "/maintenance"
			operate(c, path, client.Act{Reason: "new fans", VMs: how})
			c.Until("an empty host", 5*time.Minute, func() bool { return len(h.Machine.Present()) == 0 })
			operate(c, path+"/end", client.Act{})
		}
	}
	for what, work := range map[string]func(*sim.Cluster, *sim.Host){
		"migration": maintain("migrate"),
		"shutdown":  maintain("shutdown"),
		"fence and return": func(c *sim.Cluster, h *sim.Host) {
			h.Freeze(true)
			c.Recovered(5*time.Minute, h.N())
			h.PowerOn()
		},
		"I/O error": func(c *sim.Cluster, h *sim.Host) {
			operate(c, fmt.Sprintf("/v1/vms/vm%d/policy", h.N()), client.VMAct{Set: haven.Policy{IOError: haven.IOErrorRestart}})
			h.Machine.Pause(sim.VMID(h.N()), "io-error")
		},
	} {
		t.Run(what, func(t *testing.T) {
			if race.Enabled {
				t.Skip("make test plays it without the race detector")
			}
			t.Parallel()
			calls := playCalls(t, work, 0)
			if calls < 5 {
				t.Fatalf("work of %d steps is none", calls)
			}
			for k := 1; k <= calls; k += stride(what, "any") {
				t.Run(fmt.Sprint(k), func(t *testing.T) { playCalls(t, work, k) })
			}
		})
	}
}

// playCalls kills the agent that takes the k-th step, and returns how many there were.
func playCalls(t *testing.T, work func(*sim.Cluster, *sim.Host), k int) int {
	t.Helper()
	steps := []sim.What{sim.Commit, sim.OrderSaved, sim.StartCall, sim.Call, sim.BMCOff, sim.BMCReadOff}
	var n atomic.Int64
	run(t, sim.Scenario{Seed: uint64(k) + 1, VMs: 3, Script: func(c *sim.Cluster) {
		c.On(func(e sim.Event) {
			h := c.Host(e.Host)
			if e.By != "" {
				h = c.Host(e.By)
			}
			if slices.Contains(steps, e.What) && n.Add(1) == int64(k) {
				h.KillAgent()
				c.After(5*time.Second, h.StartAgent)
			}
		})
		h := c.Follower()
		h.Machine.Autostart(sim.VMID(h.N()), true)
		work(c, h)
		c.Recovered(5*time.Minute, h.N())
		c.Sleep(10 * time.Second)
	}})
	return int(n.Load())
}
