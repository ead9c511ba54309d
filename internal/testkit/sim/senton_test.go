package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// twoFollowers returns two hosts that are not the master.
func twoFollowers(c *sim.Cluster) (first, second *sim.Host) {
	master := c.Master()
	others := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return h == master })
	return others[0], others[1]
}

func askToMigrate(c *sim.Cluster, vm haven.VMID, to *sim.Host) {
	if err := c.Operate(client.PathVM(string(vm))+"/migrate", client.Act{By: "sim", To: to.ID, WhenPossible: true}); err != nil {
		c.Broken("migrate to %s: %v", to.ID, err)
	}
}

func recordOf(c *sim.Cluster, id haven.VMID) (vm ledger.VM) {
	c.Ledger(func(s *ledger.State) { vm = *s.VMs[id] })
	return vm
}

// TestVMSentOnWithoutATraceIsHeld guards P1. A user takes a VM out of the cluster with --undefinesource, just after
// Haven has brought it to a host. Its former host and the master have failed, and no master sees any of it.
func TestVMSentOnWithoutATraceIsHeld(t *testing.T) {
	for name, afterwards := range map[string]func(target *sim.Host){
		"the target stays":            func(*sim.Host) {},
		"the target's agent restarts": func(h *sim.Host) { h.KillAgent(); h.StartAgent() },
		"the target reboots":          func(h *sim.Host) { h.PowerOff(false); h.PowerOn() },
		"the target dies":             func(h *sim.Host) { h.PowerOff(false) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
				fiveVoters(c)
				master := c.Master()
				source, target := twoFollowers(c)
				vm := sim.VMID(source.N())
				source.Machine.SetMigrationQuirks(world.MigrationQuirks{CleanUp: time.Minute}) // The migration stays open.
				askToMigrate(c, vm, target)
				c.Until("the arrival", time.Minute, func() bool { return slices.Equal(c.World.RunsOn(vm), []haven.HostID{target.ID}) })
				c.Sleep(500 * time.Millisecond)
				master.KillAgent()
				source.PowerOff(false)
				c.Isolate(target, true)
				c.TakeOutside(target, source.N(), false)
				if !target.Machine.UserUndefine(vm) {
					c.Broken("the VM left no definition on its target")
				}
				c.Sleep(time.Second)
				afterwards(target)
				c.Isolate(target, false)
				master.StartAgent()
				c.Until("the hold", 2*time.Minute, func() bool {
					return strings.Contains(recordOf(c, vm).Hold.Detail, "it was migrated to "+string(target.ID)+" and away from there")
				})
			}})
		})
	}
}

// TestFailbackWhoseSourceDiesIsRestarted guards P7. The target lists the VM's earlier departure, and still has its
// definition. The source dies before the VM shows there.
func TestFailbackWhoseSourceDiesIsRestarted(t *testing.T) {
	for name, alsoFails := range map[string]func(c *sim.Cluster, master, target *sim.Host){
		"only the source fails": func(*sim.Cluster, *sim.Host, *sim.Host) {},
		"the master fails too": func(c *sim.Cluster, master, _ *sim.Host) {
			master.KillAgent()
			c.After(5*time.Second, master.StartAgent)
		},
		"the target dies too": func(_ *sim.Cluster, _, target *sim.Host) { target.PowerOff(false) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
				fiveVoters(c)
				master := c.Master()
				home, away := twoFollowers(c)
				vm := sim.VMID(home.N())
				home.Machine.KeepDefinition(vm, true)
				askToMigrate(c, vm, away)
				c.Until("the first migration", time.Minute, func() bool { return recordOf(c, vm).Owner == away.ID })
				c.Sleep(5 * time.Second)
				c.Once(func(e sim.Event) bool { _, ok := e.Command.(ledger.BeginMigration); return ok }, func(sim.Event) {
					away.PowerOff(false)
					c.After(time.Second, func() { alsoFails(c, master, home) })
				})
				epoch := recordOf(c, vm).Epoch
				askToMigrate(c, vm, home)
				c.Until("the restart", 5*time.Minute, func() bool {
					return recordOf(c, vm).Epoch > epoch && len(c.World.RunsOn(vm)) == 1
				})
			}})
		})
	}
}
