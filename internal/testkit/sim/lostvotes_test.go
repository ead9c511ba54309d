package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// Two of five hosts lose power at once, and the others when their UPS is empty.
func TestAnyThreeOfFiveElectAMasterAfterAnOutage(t *testing.T) {
	race.Skip(t)
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, PlainHelpers: true, Script: func(c *sim.Cluster) {
		first, onUPS := fiveVoters(c)
		for _, h := range first {
			h.PowerOff(true)
		}
		c.Sleep(2 * time.Minute)
		for _, h := range onUPS {
			h.PowerOff(true)
		}
		c.Sleep(time.Minute)
		for _, h := range c.Hosts()[:3] {
			h.PowerOn()
		}
		c.Until("a master among three of five hosts", time.Minute, func() bool { return c.Master() != nil })
	}})
}

// A cluster shutdown puts every host into maintenance. That must not shorten the time for which two failed
// hosts keep their votes, because they may be among the first to return.
func TestClusterShutdownTakesNoVotes(t *testing.T) {
	race.Skip(t)
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, PlainHelpers: true, Script: func(c *sim.Cluster) {
		first, _ := fiveVoters(c)
		for _, h := range first {
			h.PowerOff(true)
		}
		c.Sleep(10 * time.Second)
		if err := c.Operate(client.PathShutdown, client.Act{Reason: "battery low"}); err != nil {
			c.Broken("shutdown: %v", err)
		}
		c.Until("all hosts to power off", 15*time.Minute, func() bool {
			return !slices.ContainsFunc(c.Hosts(), func(h *sim.Host) bool { return h.Boot() != "" })
		})
		for _, h := range c.Hosts()[:3] {
			h.PowerOn()
		}
		c.Until("a master among three of five hosts", time.Minute, func() bool { return c.Master() != nil })
	}})
}

// A host that was away when it lost its vote still has the old voters in its log. It reaches a majority of
// those, but not of the present ones.
func TestFormerVoterNamesTheVotersThatAreNeeded(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { s.Hosts, s.VMs = 4, 4 }, func(d *desk) {
		d.Until("three voters", time.Minute, func() bool { return len(d.Voters()) == 3 })
		d.Sleep(5 * time.Second)
		master := d.Master()
		others := slices.DeleteFunc(d.Voters(), func(id haven.HostID) bool { return id == master.ID })
		former, stays := d.Host(others[0]), d.Host(others[1])
		former.PowerOff(true)
		d.Until("its successor to vote", 2*time.Minute, func() bool {
			voters := d.Voters()
			return len(voters) == 3 && !slices.Contains(voters, former.ID)
		})
		d.Sleep(5 * time.Second)
		needed := slices.DeleteFunc(slices.Clone(d.Hosts()), func(h *sim.Host) bool { return h == former || h == stays })
		for _, h := range needed {
			h.PowerOff(true)
		}
		former.PowerOn()
		d.Until("its agent", time.Minute, func() bool { return former.Agent() != nil })

		failsWith(d.Cluster, former, client.CauseNoQuorum, needed, "Bring back 1 ")
		d.at = former
		names := string(needed[0].ID) + "(,| and) " + string(needed[1].ID)
		d.expect("haven status", cli.ExitOK, "has no quorum, and waits for "+names)
		d.expect("haven doctor", cli.ExitUnhealthy, "Bring back 1 of the voters "+names)
		d.expect("haven raft", cli.ExitOK, "list is outdated", "The voters are now [^.]*"+string(needed[1].ID), "!The voters are now [^.]*"+string(former.ID))

		needed[0].PowerOn()
		d.Until("a master", time.Minute, func() bool { return d.Master() != nil })
		d.Sleep(5 * time.Second)
		d.expect("haven raft", cli.ExitOK, "!outdated")
	})
}
