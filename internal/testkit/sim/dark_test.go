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
)

func strictRule(yaml string) string {
	return strings.Replace(yaml, "restart: {", "restart: {wait_for_dark_hosts: true, ", 1)
}

// otherThan returns a hypervisor that is neither the master nor one of some.
func otherThan(c *sim.Cluster, some ...*sim.Host) *sim.Host {
	for _, h := range c.Hosts() {
		if h != c.Master() && !h.Witness && !slices.Contains(some, h) {
			return h
		}
	}
	return nil
}

// startedWithout checks that a VM's last order names exactly one dark host.
func startedWithout(c *sim.Cluster, n int, dark *sim.Host) {
	c.Ledger(func(s *ledger.State) {
		if o := s.VMs[sim.VMID(n)].Order; o == nil || !slices.Equal(o.Dark, []haven.HostID{dark.ID}) {
			c.Broken("order of vm%d is %+v, want one that did not wait for %s", n, o, dark.ID)
		}
	})
}

// heldBecause waits until a VM is held for a dark host, with an explanation.
func heldBecause(c *sim.Cluster, n int, why string) {
	c.Until("a hold because "+why, time.Minute, func() (held bool) {
		c.Ledger(func(s *ledger.State) {
			h := s.VMs[sim.VMID(n)].Hold
			held = h.Reason == haven.HoldMaybeElsewhere && strings.Contains(h.Detail, why)
		})
		return held
	})
}

// TestDarkHostBlocksOnlyItsOwnVMs guards P1: another host fails over and a crashed VM restarts,
// while the dark host's own VM waits for a proof.
func TestDarkHostBlocksOnlyItsOwnVMs(t *testing.T) {
	for name, tc := range map[string]struct {
		noStore, master, stopped bool
	}{
		"a host":                         {},
		"the master":                     {master: true},
		"a host without a store":         {noStore: true},
		"the master without a store":     {noStore: true, master: true},
		"a host whose agent was stopped": {stopped: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, NoHeartbeats: tc.noStore, Guard: tc.noStore, PlainHelpers: true, Script: func(c *sim.Cluster) {
				c.Until("five voters", 2*time.Minute, func() bool { return len(c.Voters()) == 5 })
				dark := c.Follower()
				if tc.master {
					dark = c.Master()
				}
				if tc.stopped {
					dark.StopAgent()
					c.Sleep(5 * time.Second)
				}
				dark.PowerOff(true)
				c.Sleep(30 * time.Second)
				crashed := c.Master().N()
				c.Crash(crashed)
				c.Recovered(5*time.Second, crashed)
				startedWithout(c, crashed, dark)

				st, err := c.Status(c.Master())
				if err != nil || !slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
					return p.Cause == client.CauseHostSilent && p.Level == client.LevelWarning
				}) {
					c.Broken("want a warning about the dark host, got %+v, %v", st.Readiness, err)
				}

				failed := otherThan(c, dark)
				failed.PowerOff(false)
				c.Recovered(20*time.Second, failed.N())
				startedWithout(c, failed.N(), dark)
				if on := c.World.RunsOn(sim.VMID(dark.N())); len(on) > 0 {
					c.Broken("the dark host's VM runs on %v without a proof", on)
				}
			}})
		})
	}
}

// TestDarkHostBesideWitness has the smallest cluster restart a VM, whichever member is the master.
func TestDarkHostBesideWitness(t *testing.T) {
	for n := 1; n <= 2; n++ {
		run(t, sim.Scenario{Seed: 1, Hosts: 2, Witnesses: 1, VMs: 2, PlainHelpers: true, Script: func(c *sim.Cluster) {
			c.Until("three voters", 2*time.Minute, func() bool { return len(c.Voters()) == 3 })
			if err := c.Operate(client.PathTransfer, client.Act{By: "op", To: c.At(3).ID}); err != nil {
				c.Broken("transfer to the witness: %v", err)
			}
			c.Sleep(3 * time.Second)
			c.At(n).PowerOff(true)
			c.Sleep(20 * time.Second)
			c.Crash(3 - n)
			c.Recovered(30*time.Second, 3-n)
		}})
	}
}

// TestDarkHostIsAwaited guards P1 and P5: the cases in which a start still waits.
func TestDarkHostIsAwaited(t *testing.T) {
	for name, tc := range map[string]struct {
		config func(string) string
		// fault leaves a host silent and VM n crashed.
		fault func(c *sim.Cluster, h *sim.Host, n int)
		why   string
	}{
		"under the strict rule": {strictRule, func(c *sim.Cluster, h *sim.Host, n int) {
			h.PowerOff(true)
			c.Sleep(20 * time.Second)
			c.Crash(n)
		}, "restart.wait_for_dark_hosts is set"},
		"while no store can be read": {nil, func(c *sim.Cluster, h *sim.Host, n int) {
			c.AllStores(sim.StoreFails)
			h.PowerOff(true)
			c.Sleep(20 * time.Second)
			c.Crash(n)
		}, "no store shows"},
		"when its last heartbeat lists the VM": {nil, func(c *sim.Cluster, h *sim.Host, n int) {
			c.Isolate(h, true)
			h.HangLibvirt(true) // so that it does not confirm by heartbeat before the start by hand
			c.Sleep(10 * time.Second)
			c.Crash(n)
			c.UserStart(h, n)
			h.HangLibvirt(false)
			c.Sleep(10 * time.Second)
			h.PowerOff(true)
			c.Sleep(6 * time.Minute) // until the hold's detail is refreshed
		}, "lists the VM"},
		"while only its helper answers": {nil, func(c *sim.Cluster, h *sim.Host, n int) {
			c.Store(h, sim.StoreFails)
			h.KillAgent()
			c.Sleep(20 * time.Second)
			c.Crash(n)
		}, "to confirm that the VM is not running there"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, VMs: 3, PoolApart: true, PlainHelpers: true, Config: tc.config, Script: func(c *sim.Cluster) {
				n := c.Master().N()
				tc.fault(c, c.Follower(), n)
				heldBecause(c, n, tc.why)
				if starts := c.Count(sim.StartCall); starts > 0 {
					c.Broken("%d starts, want none", starts)
				}
			}})
		})
	}
}

// TestRoomOutageWithDarkHosts guards P1 and P6: the VMs of the hosts that return start there during
// the start-up grace, and nobody is fenced.
func TestRoomOutageWithDarkHosts(t *testing.T) {
	longGrace := func(yaml string) string {
		return strings.Replace(yaml, "start_up_grace: "+sim.Grace.String(), "start_up_grace: 60s", 1)
	}
	for name, tc := range map[string]struct {
		sim.Scenario
		voters int
	}{
		"two of three":          {sim.Scenario{Hosts: 3}, 3},
		"two without a store":   {sim.Scenario{Hosts: 3, NoHeartbeats: true, Guard: true}, 3},
		"one and a witness":     {sim.Scenario{Hosts: 2, Witnesses: 1}, 3},
		"three voters of seven": {sim.Scenario{Hosts: 7}, 5},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := tc.Scenario
			s.Seed, s.VMs, s.PlainHelpers, s.Config = 1, s.Hosts, true, longGrace
			s.Script = func(c *sim.Cluster) {
				c.Until("all voters", 3*time.Minute, func() bool { return len(c.Voters()) == tc.voters })
				c.Sleep(5 * time.Second)
				voters := c.Voters()
				slices.Sort(voters)
				for _, h := range c.Hosts() {
					h.PowerOff(true)
				}
				c.Sleep(20 * time.Second)
				var back []int
				for _, id := range voters[tc.voters/2:] {
					c.Host(id).PowerOn()
					if !c.Host(id).Witness {
						back = append(back, c.Host(id).N())
					}
				}
				begun := c.Now()
				c.Recovered(25*time.Second, back...)
				t.Logf("power-on to running VMs: %s", c.Now()-begun)
				for _, n := range back {
					if on := c.World.RunsOn(sim.VMID(n)); !slices.Equal(on, []haven.HostID{c.At(n).ID}) {
						c.Broken("vm%d runs on %v, want its own host", n, on)
					}
				}
				if n := c.Count(sim.BMCOff); n > 0 {
					c.Broken("%d power commands during the start-up grace", n)
				}
			}
			run(t, s)
		})
	}
}
