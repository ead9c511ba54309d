package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// P4: a BMC that takes over the address after the last reading gets no power-off.
func TestBMCSwappedBeforeCommand(t *testing.T) {
	for name, relayed := range map[string]bool{"direct": false, "through a delegate": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
				h := c.Follower()
				c.CutFromBMCs(c.Master(), relayed)
				c.SwapAtCommand(h, c.Master())
				h.Freeze(true)
				c.Calm(90 * time.Second)
				if m := c.Master(); m == nil || hostView(c, h).WrongDevice == "" {
					c.Broken("the other BMC is not reported")
				}
			}})
		})
	}
}

// P1: a master that is cut off would lift its own cut by cutting another host off.
func TestCutOffHostSendsNoCut(t *testing.T) {
	for _, backup := range []string{"none", "before the cut", "after the cut"} {
		t.Run("restored backup: "+backup, func(t *testing.T) { cutOffMasterFences(t, backup) })
	}
}

func cutOffMasterFences(t *testing.T, backup string) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Cuts: true, PoolApart: true, Unsettled: backup != "none", PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Until("five voters", 2*time.Minute, func() bool { return len(c.Voters()) == 5 })
		h, next := notMaster(c, 3), c.At(2)
		backups := map[string][]byte{"before the cut": backupOf(c, c.Master(), false)}
		stall(h)
		movedOff(c, h, time.Minute, 3)
		backups["after the cut"] = backupOf(c, c.Master(), false)
		h.HangLibvirt(true) // Its stale copy stays.
		h.Freeze(false)
		c.Until("a master that is cut off", 2*time.Minute, func() bool {
			_ = c.Operate(client.PathTransfer, client.Act{To: h.ID, Reason: "test"}) // Refused until it has caught up.
			c.Sleep(time.Second)
			return c.Master() == h
		})
		if file := backups[backup]; file != nil {
			if err := c.Operate(client.PathRestore, client.Act{Reason: "test", File: file, Force: true}); err != nil {
				c.Broken("%v", err)
			}
		}
		c.Sleep(30 * time.Second)
		stall(next)
		c.Until("the second cut", 2*time.Minute, func() bool { return next.Machine.IsCutOff(sim.LUN) })
		if c.Master() != h || !h.Machine.IsCutOff(sim.LUN) {
			c.Broken("%s is no longer the master, or has lifted its own cut", h.ID)
		}
	}})
}
