package sim_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestStartByHandOnALeavingHost guards P1: a start by hand cancels Haven's own also if the host that
// reports it has announced that it leaves.
func TestStartByHandOnALeavingHost(t *testing.T) {
	for _, reason := range []haven.LeaveReason{haven.LeaveShutdown, haven.LeaveStopped} {
		t.Run(string(reason), func(t *testing.T) {
			r := run(t, sim.Scenario{Seed: 1, Hosts: 3, VMs: 3, Script: func(c *sim.Cluster) {
				untilHealthy(c)
				home, leaving := c.Master(), c.Follower()
				announce := func(reason haven.LeaveReason) {
					ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
					defer cancel()
					if err := leaving.Agent().Announce(ctx, reason); err != nil {
						c.Broken("announce %q: %v", reason, err)
					}
				}
				off := c.On(func(e sim.Event) {
					if _, ordered := e.Command.(ledger.CommitOrder); ordered {
						home.HangLibvirt(true) // The master hears of the other copy meanwhile.
						c.After(3*time.Second, func() { home.HangLibvirt(false) })
						c.After(time.Millisecond, func() {
							announce(reason)
							c.UserStart(leaving, home.N())
						})
					}
				})
				c.Crash(home.N())
				c.Sleep(10 * time.Second)
				off()
				if on := c.World.RunsOn(sim.VMID(home.N())); !slices.Equal(on, []haven.HostID{leaving.ID}) {
					c.Broken("the VM runs on %v, want only %s", on, leaving.ID)
				}
				announce(haven.LeaveNone)
			}})
			if transcript := r.Transcript(true); !strings.Contains(transcript, "somebody started it there") {
				t.Errorf("the order was not refused:\n%s", transcript)
			}
		})
	}
}

// P1: the guard refuses a start by hand when it is too late to cancel Haven's own.
func TestStartByHandJustBeforeHavens(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Guard: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		home, other := c.Master(), c.Follower()
		result := make(chan error, 1)
		off := c.On(func(e sim.Event) {
			if e.What == sim.StartCall {
				c.After(0, func() { result <- c.GuardedStart(other, home.N()) })
			}
		})
		c.Crash(home.N())
		if !c.Recovered(10*time.Second, home.N()) {
			return
		}
		off()
		if err := <-result; err == nil || !strings.Contains(err.Error(), string(home.ID)) {
			c.Broken("the start by hand gave %v, want a refusal that names %s", err, home.ID)
		}
	}})
}

// P1: without a store, the master starts a VM by hand and hangs. The next master must wait for it.
func TestStartByHandWithoutAStore(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Until("three voters", 2*time.Minute, func() bool { return len(c.Voters()) == 3 })
		dark, n := c.Master(), c.Follower().N()
		sim.Kill(dark.BMC)
		c.Crash(n)
		c.UserStart(dark, n)
		dark.Freeze(true)
		heldBecause(c, n, "did not enforce restart.start_guard")
	}})
}

// P1: a VM migrates between two hosts without agents, and the source dies.
func TestStartByHandAfterAnUnseenMigration(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Guard: true, NoHeartbeats: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Until("five voters", 2*time.Minute, func() bool { return len(c.Voters()) == 5 })
		from := c.Follower()
		to := otherThan(c, from)
		from.KillAgent()
		to.KillAgent()
		if err := c.World.Migrate(sim.VMID(from.N()), from.Machine, to.Machine, time.Second, 0); err != nil {
			c.Broken("migrate: %v", err)
		}
		from.PowerOff(false)
		heldBecause(c, from.N(), string(to.ID))
		if err := c.GuardedStart(c.Master(), from.N()); err == nil || !strings.Contains(err.Error(), string(to.ID)) {
			c.Broken("the start by hand gave %v, want a refusal that names %s", err, to.ID)
		}
	}})
}

// P1: a refused start on the source does not make a VM that has left the cluster look crashed.
func TestStartByHandKeepsTheMigrationKnown(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Guard: true, NoHeartbeats: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		c.Isolate(h, true)
		c.TakeOutside(h, h.N(), false)
		if c.GuardedStart(h, h.N()) == nil {
			c.Broken("an isolated host started a protected VM")
		}
		c.Sleep(10 * time.Second) // The reports of the migration have timed out.
	}})
}

// P1: a master that cannot record a start yet still refuses one that it knows to be a second copy.
func TestKnownConflictIsRefusedByANewMaster(t *testing.T) {
	t.Parallel()
	warn := replaced("restart: {", "restart: {start_guard: warn, ")
	run(t, sim.Scenario{Seed: 1, VMs: 3, Guard: true, Config: warn, PlainHelpers: true, Script: func(c *sim.Cluster) {
		old := c.Master()
		c.Fail(old, sim.Hang)
		for end := c.Now() + time.Minute; c.Now() < end && (c.Master() == nil || c.Master() == old); {
			c.Sleep(50 * time.Millisecond)
		}
		c.Sleep(200 * time.Millisecond) // It now acts as the master, and still waits for the old one's report.
		if err := c.GuardedStart(c.Master(), old.N()); err == nil || !strings.Contains(err.Error(), string(old.ID)) {
			c.Broken("the start by hand gave %v, want a refusal that names %s", err, old.ID)
		}
	}, Unsettled: true})
}

// P1: the refusal of a second copy does not wait for the commit of an earlier start, whether that still
// runs or has timed out.
func TestKnownConflictIsRefusedWhileACommitIsPending(t *testing.T) {
	for _, after := range []time.Duration{time.Second, 3500 * time.Millisecond} {
		t.Run(after.String(), func(t *testing.T) { startSecondCopyAfterASlowStart(t, after) })
	}
}

func startSecondCopyAfterASlowStart(t *testing.T, after time.Duration) {
	t.Helper()
	warn := replaced("restart: {", "restart: {start_guard: warn, ")
	run(t, sim.Scenario{Seed: 1, VMs: 3, Guard: true, Config: warn, PlainHelpers: true, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		master, follower := c.Master(), c.Follower()
		slowDisks := func(d time.Duration) {
			for _, h := range c.Hosts() {
				if h != master {
					h.SlowDisk(d)
				}
			}
		}
		c.UserStop(master.N())
		c.Sleep(10 * time.Second)
		slowDisks(6 * time.Second)
		first := make(chan error, 1)
		c.After(0, func() { first <- c.GuardedStart(master, master.N()) })
		c.Sleep(after)
		if err := c.GuardedStart(master, follower.N()); err == nil || !strings.Contains(err.Error(), string(follower.ID)) {
			c.Broken("the start by hand gave %v, want a refusal that names %s", err, follower.ID)
		}
		slowDisks(0)
		if err := <-first; err != nil {
			c.Broken("a guard that only warns refused the stopped VM: %v", err)
		}
	}})
}
