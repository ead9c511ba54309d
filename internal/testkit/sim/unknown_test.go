package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// P1: a migration with --undefinesource leaves no trace on its source, so a start there needs the other hosts' answers.
func TestStartByHandAfterAMigrationWithoutATrace(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Guard: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Until("five voters", 2*time.Minute, func() bool { return len(c.Voters()) == 5 })
		from := c.Follower()
		to, vm := otherThan(c, from), sim.VMID(from.N())
		from.KillAgent()
		to.KillAgent()
		c.Store(c.Master(), sim.StoreFails)
		c.Sleep(time.Minute) // The master's last reading of the heartbeats is from before the migration.
		if err := c.World.Migrate(vm, from.Machine, to.Machine, time.Second, 0); err != nil || !from.Machine.UserUndefine(vm) {
			c.Broken("migrate and undefine: %v", err)
		}
		from.StartAgent()
		c.Sleep(15 * time.Second)
		if err := c.GuardedStart(from, from.N()); err == nil || !strings.Contains(err.Error(), string(to.ID)) {
			c.Broken("the start by hand gave %v, want a refusal that names %s", err, to.ID)
		}
	}})
}

// P9: each query of a libvirt that hangs ends with a reply, but never with a list.
func TestHungLibvirtOnAnEmptyHostIsNamed(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 3, Script: func(c *sim.Cluster) {
		c.Until("five voters", 2*time.Minute, func() bool { return len(c.Voters()) == 5 })
		empty, dead := c.At(5), c.At(1)
		if c.Master() == dead {
			dead = c.At(2)
		}
		empty.HangLibvirt(true)
		c.Sleep(10 * time.Second)
		dead.PowerOff(false)
		heldBecause(c, dead.N(), string(empty.ID)+" cannot list its VMs")
		c.Until("advice to repair the host", time.Minute, func() bool {
			status, _ := c.Status(c.Master())
			return slices.ContainsFunc(status.ActionRequired, func(a client.ActionRequired) bool {
				return a.Host == empty.ID && a.Down && strings.Contains(a.Advice, "Repair")
			})
		})
		empty.HangLibvirt(false)
		c.Recovered(time.Minute, dead.N())
	}})
}

// This script checks nothing itself but the end. It makes a VM wait long enough for the standing check of holds.
func TestWaitForASilentHostIsExplained(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		master, silent := c.Master(), c.Follower()
		silent.KillAgent()
		c.Crash(master.N())
		c.Sleep(time.Minute)
		silent.StartAgent()
		c.Recovered(time.Minute, master.N())
	}})
}
