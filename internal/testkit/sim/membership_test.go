package sim_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// wantMembers waits until the ledger, the master's view and the votes agree with the members.
func wantMembers(c *sim.Cluster) {
	all := c.Members()
	voters := min(5, len(all)-(len(all)+1)%2)
	pair := len(all) == 2 && !all[0].Witness && !all[1].Witness
	if pair {
		voters = 2
	}
	c.Until(fmt.Sprintf("%d healthy hosts with %d voters", len(all), voters), 2*time.Minute, func() (ok bool) {
		m := c.Master()
		c.Ledger(func(s *ledger.State) { ok = len(s.Hosts) == len(all) })
		return ok && m != nil && len(m.Agent().Voters()) == voters && c.StoreVotes() == pair && !slices.ContainsFunc(all, func(h *sim.Host) bool {
			return m.Agent().Verdict(h.ID) != haven.VerdictHealthy || len(h.Cache().Settings.Hosts()) != len(all)
		})
	})
}

// drain removes a host that is alive, and expects its agent to stop while its machine runs on.
func drain(c *sim.Cluster, h *sim.Host, act client.Act) {
	boot := h.Boot()
	c.Until("the removal of "+string(h.ID)+" to begin", time.Minute, func() bool { return c.SendRequest(h, sim.PathRemove(h), act, nil) == nil })
	c.Until("the agent of "+string(h.ID)+" to stop", 3*time.Minute, func() bool { return !h.Up() })
	if c.Listed(h) || h.Boot() != boot {
		c.Broken("%s is still listed, or was reset", h.ID)
	}
}

// undisturbed fails the run if an agent restarts or an incident is opened.
func undisturbed(c *sim.Cluster) (off func()) {
	return c.On(func(e sim.Event) {
		_, incident := e.Command.(ledger.OpenIncident)
		if incident || e.What == sim.AgentDown && !strings.Contains(e.Text, "was removed") {
			c.Broken("the cluster was disturbed: %s %s", e.Host, e.Text)
		}
	})
}

// growAndShrink adds all hosts and removes them down to last, the master each second time.
func growAndShrink(c *sim.Cluster, last int) {
	defer undisturbed(c)()
	for _, h := range c.Hosts()[len(c.Members()):] {
		c.Join(h)
		wantMembers(c)
	}
	for n := len(c.Members()); n > last; n-- {
		h := c.Master()
		if n%2 == 1 {
			h = c.Members()[n/2]
		}
		drain(c, h, client.Act{Drain: true})
		h.Scrap()
		wantMembers(c)
	}
}

func TestClusterGrowsFromOneHostAndShrinks(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 6, Founders: 1, VMs: 3, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) { growAndShrink(c, 1) }})
}

// With more than 16 hypervisors, hosts without a vote read only some heartbeats.
func TestClusterBecomesLargeAndSmallAgain(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 18, Founders: 16, VMs: 2, PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Join(c.At(17))
		c.Join(c.At(18))
		wantMembers(c)
		failOver(c, c.At(18), 3)
		removeDead(c, c.At(18))
		c.At(18).Scrap()
		drain(c, c.At(1), client.Act{Drain: true})
		c.At(1).Scrap()
		wantMembers(c)
		failOver(c, c.At(17), 4)
	}})
}

// TestLargeClusterGrowsAndShrinks is for the nightly run.
func TestLargeClusterGrowsAndShrinks(t *testing.T) {
	if *flagSeeds <= 0 {
		t.Skip("it runs with -seeds")
	}
	run(t, sim.Scenario{Seed: 1, Hosts: 40, Founders: 1, VMs: 3, PlainHelpers: true, Script: func(c *sim.Cluster) { growAndShrink(c, 1) }})
}

// failOver starts a VM on a host, cuts that host's power, and waits until the VM runs elsewhere.
func failOver(c *sim.Cluster, h *sim.Host, vm int) {
	c.UserStart(h, vm)
	c.Until("the VM to be protected and the BMC to be known", time.Minute, func() (ok bool) {
		c.Ledger(func(s *ledger.State) { ok = s.VMs[sim.VMID(vm)] != nil && s.Hosts[h.ID].Power.GUID != "" })
		return ok
	})
	h.PowerOff(false)
	c.Until("the VM to run elsewhere", time.Minute, func() bool { return len(c.World.RunsOn(sim.VMID(vm))) == 1 })
}

func removeDead(c *sim.Cluster, h *sim.Host) {
	c.Until("the removal of "+string(h.ID), time.Minute, func() bool { return c.Operate(sim.PathRemove(h), client.Act{}) == nil })
	if c.Listed(h) {
		c.Broken("%s is still listed", h.ID)
	}
}

func TestJoinedHostThatHasNotStarted(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Founders: 1, VMs: 2, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		first, boot, calm := c.At(1), c.At(1).Boot(), undisturbed(c)
		c.Until("the join", time.Minute, func() bool { return c.Enlist(c.At(2)) == nil })
		for range 45 {
			c.Sleep(2 * time.Second)
			var status client.Status
			if err := c.Ask(first, "/v1/status", &status); err != nil || len(status.Holds) > 0 || status.Local.State != "connected" || first.Boot() != boot {
				c.Broken("with a host that has not started: holds %+v, %+v: %v", status.Holds, status.Local, err)
				return
			}
		}
		if err := c.Enlist(c.At(3)); !errors.Is(err, haven.ErrUnavailable) || !strings.Contains(err.Error(), "kvm-2 has joined") {
			c.Broken("a second join: %v", err)
		}
		calm()
		first.PowerOff(false)
		first.PowerOn()
		c.Until("the VMs to start after a reboot", 2*time.Minute, func() bool { return len(c.World.RunsOn(sim.VMID(1))) == 1 })
		removeDead(c, c.At(2))
		c.Join(c.At(3))
		wantMembers(c)
	}})
}

func TestWitnessJoinsAndLeaves(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 2, Witnesses: 1, Founders: 1, PlainHelpers: true, Script: func(c *sim.Cluster) {
		wantRefusal(c, c.Operate(sim.PathRemove(c.At(1)), client.Act{Drain: true}), http.StatusConflict, "only hypervisor")
		c.Join(c.At(2))
		c.Join(c.At(3))
		wantMembers(c)
		failOver(c, c.At(1), 1)
		c.At(1).PowerOn()
		wantMembers(c)
		drain(c, c.At(3), client.Act{})
		c.At(3).Scrap()
		wantMembers(c)
	}})
}

// Two of three hosts have no ledger and no store that tells of one, while the only voter is away.
func TestJoinedHostsDoNotBootstrap(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 3, Founders: 1, NoHeartbeats: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Join(c.At(2))
		c.Until("the join", time.Minute, func() bool { return c.Enlist(c.At(3)) == nil })
		c.UntilSettings(3)
		c.Install(c.At(3))
		c.At(1).KillAgent()
		c.At(2).KillAgent()
		c.After(time.Second, c.At(2).StartAgent)
		for range 60 {
			if c.Sleep(time.Second); c.Master() != nil {
				c.Broken("%s leads a second cluster", c.Master().ID)
				return
			}
		}
		c.At(1).StartAgent()
		wantMembers(c)
	}})
}

func TestHostThatWasAwayCatchesUp(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 6, Founders: 4, VMs: 2, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		away, boot := c.At(4), c.At(4).Boot()
		c.Isolate(away, true)
		c.Join(c.At(5))
		c.Join(c.At(6))
		c.Until("a master that joined meanwhile", 2*time.Minute, func() bool {
			_ = c.Operate(client.PathTransfer, client.Act{To: c.At(6).ID})
			c.Sleep(2 * time.Second)
			return c.Master() == c.At(6)
		})
		c.Isolate(away, false)
		wantMembers(c)
		if away.Boot() != boot {
			c.Broken("%s was reset", away.ID)
		}
	}})
}

func TestLastHostThatAnAbsentOneKnowsStays(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, Founders: 2, PlainHelpers: true, Script: func(c *sim.Cluster) {
		known, away := c.At(1), c.At(2)
		away.KillAgent()
		c.Join(c.At(3))
		c.Join(c.At(4))
		wantRefusal(c, c.Operate(sim.PathRemove(known), client.Act{}), http.StatusConflict, "kvm-2 is away")
		away.StartAgent()
		wantMembers(c)
		drain(c, known, client.Act{})
		known.Scrap()
	}})
}

func TestRemovedDeadHostStopsWhenItReturns(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, Founders: 4, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h := c.At(2)
		failOver(c, h, 1)
		removeDead(c, h)
		h.PowerOn()
		boot := h.Boot()
		c.Until("its agent to start", time.Minute, h.Up)
		c.Until("its agent to stop", time.Minute, func() bool { return !h.Up() })
		if c.Sleep(2 * time.Minute); h.Up() || h.Boot() != boot || slices.Contains(c.World.RunsOn(sim.VMID(1)), h.ID) {
			c.Broken("the removed host runs an agent or its old VM, or was reset")
		}
		h.Scrap()
		c.Join(h)
		wantMembers(c)
	}})
}

func TestRemovedHostStopsAlthoughItsNameIsListedAgain(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, Founders: 4, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h := c.At(2)
		failOver(c, h, 1)
		removeDead(c, h)
		c.Until("the join of its replacement", time.Minute, func() bool { return c.Enlist(h) == nil })
		c.Sleep(5 * time.Second)
		h.PowerOn()
		c.Until("its agent to start", time.Minute, h.Up)
		boot, old := h.Boot(), h.Agent()
		c.Until("its agent to stop", 15*time.Second, func() bool { return !h.Up() })
		if old.Leaving() != haven.LeaveNone {
			c.Broken("it announced %q in the name of its replacement", old.Leaving())
		}
		c.Sleep(time.Minute)
		if h.Up() || h.Boot() != boot {
			c.Broken("the removed host runs an agent, or was reset")
		}
		h.Scrap()
		c.Install(h)
		wantMembers(c)
	}})
}

func TestRemovalRefusalsAndCancel(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, Founders: 4, VMs: 4, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		wantMembers(c)
		h := c.Master()
		refused := func(path string, act any, text string) {
			wantRefusal(c, c.Operate(path, act), http.StatusConflict, text)
		}
		refused(sim.PathRemove(h), client.Act{}, "Add --drain")
		refused(sim.PathRemove(h), client.Act{Cancel: true}, "not being removed")
		refused(client.PathConfig, client.SettingsAct{Unset: []string{"hosts.kvm-2"}}, "haven host remove kvm-2")
		refused(client.PathConfig, client.SettingsAct{Set: map[string]string{"hosts.kvm-2.address": "10.0.0.99"}}, "no interface of kvm-2 has")

		h.HangLibvirt(true)
		if err := c.Operate(sim.PathRemove(h), client.Act{Drain: true}); err != nil {
			c.Broken("the removal did not begin: %v", err)
		}
		refused("/v1/hosts/"+string(h.ID)+"/maintenance/end", client.Act{}, "--cancel")
		c.Sleep(20 * time.Second)
		var r client.Removal
		if err := c.Ask(c.At(2), "/v1/hosts/"+string(h.ID)+"/removal", &r); err != nil || r.State != client.RemovalWaiting || r.Waiting == "" {
			c.Broken("the removal is %+v: %v", r, err)
		}
		if err := c.Operate(sim.PathRemove(h), client.Act{Cancel: true}); err != nil {
			c.Broken("cancel: %v", err)
		}
		h.HangLibvirt(false)
		c.Sleep(time.Minute)
		wantMembers(c)

		drain(c, c.At(3), client.Act{Drain: true})
		if err := c.Operate(client.PathConfigRollback, client.RollbackAct{To: 1}); err != nil || c.Listed(c.At(3)) {
			c.Broken("a rollback failed, or brought the host back: %v", err)
		}
		if err := c.Operate(sim.PathRemove(c.At(3)), client.Act{Drain: true}); err != nil {
			c.Broken("the repeated command: %v", err)
		}
		wantRefusal(c, c.Operate("/v1/hosts/kvm-33/remove", client.Act{}), http.StatusNotFound, "kvm-33")
		c.At(3).Scrap()
		quiet := c.Members()[slices.IndexFunc(c.Members(), func(h *sim.Host) bool { return h != c.Master() })]
		wantMembers(c)
		quiet.KillAgent()
		c.Sleep(5 * time.Second)
		refused(sim.PathRemove(quiet), client.Act{Force: true}, "not confirmed off")
	}})
}

// A VM that is forgotten with its host starts there at boot again. One that moved away does not.
func TestRemovedHostGetsAutostartBack(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, Founders: 4, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h, stays, moves := c.At(4), sim.VMID(1), sim.VMID(2)
		c.UserStart(h, 1)
		c.UserStart(h, 2)
		h.Machine.Autostart(stays, true)
		h.Machine.Autostart(moves, true)
		c.Sleep(15 * time.Second)
		c.UserStop(1)
		c.Sleep(15 * time.Second)
		drain(c, h, client.Act{Drain: true, Stopped: true})
		boot := h.Boot()
		if c.Sleep(2 * time.Minute); h.Boot() != boot {
			c.Broken("the watchdog reset the removed host")
		}
		h.PowerOff(false)
		h.PowerOn()
		c.Sleep(10 * time.Second)
		if !slices.Equal(c.World.RunsOn(stays), []haven.HostID{h.ID}) || slices.Contains(c.World.RunsOn(moves), h.ID) {
			c.Broken("the forgotten VM runs on %v, the other on %v", c.World.RunsOn(stays), c.World.RunsOn(moves))
		}
		h.Scrap()
	}})
}

func TestMembershipChangesDuringFaults(t *testing.T) {
	// What users do to VMs is left out: on a removed host nobody answers for it.
	faults := []string{
		"power", "mains", "freeze", "agent", "master's agent", "isolate", "one way", "deaf", "partition", "loss", "store of one",
		"store of all", "board", "boards cut", "raft disk", "libvirt hangs", "starts refused", "all power", "kill at a step",
	}
	var changes atomic.Int64
	all := seedsAnd(1, 20818164) // One of two hosts hangs while a third has joined but cannot register.
	t.Cleanup(func() {
		if changes.Load() == 0 && *flagSeed < 0 {
			t.Error("no host was added or removed")
		}
	})
	for _, seed := range all {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: seed, Hosts: 6, Founders: 3 + int(seed%3), VMs: 6, Watchdogs: seed%2 == 1, PlainHelpers: true, Script: func(c *sim.Cluster) {
				c.After(0, func() { sim.Chaos{For: 3 * time.Minute, Every: 15 * time.Second, Only: faults}.Script(c) })
				changes.Add(int64(c.Churn(4 * time.Minute)))
			}})
		})
	}
}
