package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// What haven plan says of a failure is what then happens: restarts are planned from
// the same words.
func TestPlanIsKept(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, VMs: 8, Rules: true, Script: func(c *sim.Cluster) {
		victim := c.Follower()
		var plan client.FailurePlan
		if err := c.Ask(c.Master(), "/v1/plan?fail="+string(victim.ID), &plan); err != nil {
			c.Broken("no plan: %v", err)
			return
		}
		if len(plan.VMs) != 2 || plan.Left != 0 {
			c.Broken("2 VMs run on %s, planned is %+v", victim.ID, plan)
		}
		victim.PowerOff(false)
		c.Until("the VMs of the plan at their places", time.Minute, func() bool {
			for _, vm := range plan.VMs {
				if at := c.World.RunsOn(vm.VM); len(at) != 1 || at[0] != vm.To {
					return false
				}
			}
			return true
		})
	}})
}

// Neither plan nor drill promises a restart for which there would be no master (P3).
func TestForecastsCountVotes(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 3, VMs: 3, Script: func(c *sim.Cluster) {
		master := c.Master()
		others := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return h == master })
		one, two := string(others[0].ID), string(others[1].ID)
		for fail, lost := range map[string]bool{one: false, one + "," + two: true} {
			var plan client.FailurePlan
			if err := c.Ask(master, "/v1/plan?fail="+fail, &plan); err != nil || (plan.NoMajority != "") != lost {
				c.Broken("without %s: %+v, %v", fail, plan, err)
			}
		}
		others[0].KillAgent() // its host still answers, and has no vote
		c.Until("a dead agent", time.Minute, func() bool {
			var h client.Host
			return c.Ask(master, "/v1/hosts/"+one, &h) == nil && h.Verdict == haven.VerdictAgentDown
		})
		var plan client.FailurePlan
		if err := c.Ask(master, "/v1/plan?fail="+two, &plan); err != nil || plan.NoMajority == "" {
			c.Broken("without %s and the agent of %s: %+v, %v", two, one, plan, err)
		}
		c.Until("a drill in which nothing runs again", time.Minute, func() bool {
			var d client.Drill
			return c.Ask(master, "/v1/drill?fail="+two, &d) == nil && len(d.Walks) == 2 && !slices.ContainsFunc(d.Walks, func(w client.DrillWalk) bool {
				return len(w.VMs) == 0 || w.VMs[0].To != "" || len(w.Held) != 1 || !strings.Contains(w.Held[0], "1 of 3 voters")
			})
		})
	}})
}

// Capacity is lost when memory goes, is shown, and is there again with the memory.
func TestCapacityFollowsMemory(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		until := func(want haven.Tri) {
			c.Until("survives="+want.String(), time.Minute, func() bool {
				st, err := c.Status(c.At(1))
				return err == nil && st.Capacity != nil && st.Capacity.Survives == want
			})
		}
		until(haven.Yes)
		for _, h := range c.Hosts() {
			h.Machine.Memory(1024)
		}
		until(haven.No)
		for _, h := range c.Hosts() {
			h.Machine.Memory(8192)
		}
		until(haven.Yes)
	}})
}
