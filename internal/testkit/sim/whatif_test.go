package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// whatIf waits until the hung host's VMs would be recovered, and returns the case for one cause.
func whatIf(c *sim.Cluster, host *sim.Host, cause string) (w client.WhatIf, found client.WhatIfCase) {
	c.Until("a what-if in which a hung host's VMs restart", 3*time.Minute, func() bool {
		c.Sleep(5 * time.Second)
		return c.Ask(c.Follower(), "/v1/hosts/"+string(host.ID)+"/what-if", &w) == nil && w.Cases[0].Outcome == client.OutcomeRecovers
	})
	if i := slices.IndexFunc(w.Cases, func(k client.WhatIfCase) bool { return k.Cause == cause }); i >= 0 {
		found = w.Cases[i]
	}
	return w, found
}

// furtherElections waits for the successor of a master that has just failed, and returns the time
// that split votes cost. An estimate assumes that the first election succeeds, but two followers
// that time out together each vote for themselves, and the next try is at least a second later.
func furtherElections(c *sim.Cluster, failed *sim.Host, estimate time.Duration) time.Duration {
	const earliestFirst, latestFirst, earliestRetry = 800 * time.Millisecond, 1400 * time.Millisecond, 1800 * time.Millisecond
	begun := time.Now()
	c.Until("another master", time.Minute, func() bool { m := c.Master(); return m != nil && m != failed })
	took := time.Since(begun)
	if estimate < earliestFirst || estimate > latestFirst || took < earliestFirst || took > latestFirst && took < earliestRetry {
		c.Broken("the election took %s; the what-if expected %s", took, estimate)
	}
	if took < earliestRetry {
		return 0
	}
	return took - estimate
}

// What the what-if view says is what then happens: the hosts, the proof, and roughly the time.
func TestWhatIfComesTrue(t *testing.T) {
	for _, tt := range []struct {
		name, cause string
		master      bool
		scenario    sim.Scenario
		proof       haven.ProofKind
	}{
		{name: "power lost", cause: "power-lost", proof: haven.ProofPowerOff},
		{name: "master loses power", cause: "power-lost", master: true, proof: haven.ProofPowerOff},
		{name: "master hangs", cause: "hung", master: true, proof: haven.ProofPowerOff},
		{name: "watchdog", cause: "mains-lost", scenario: sim.Scenario{Watchdogs: true, FastWatchdogs: true}, proof: haven.ProofWatchdog},
		{name: "storage cut", cause: "mains-lost", scenario: sim.Scenario{Cuts: true, PoolApart: true}, proof: haven.ProofStorageCut},
		{name: "outlets", cause: "mains-lost", scenario: sim.Scenario{Supplies: 2}, proof: haven.ProofPowerOff},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := tt.scenario
			s.Seed, s.Hosts, s.VMs = 1, 3, 6
			s.Script = func(c *sim.Cluster) {
				victim := c.Follower()
				if tt.master {
					victim = c.Master()
				}
				w, said := whatIf(c, victim, tt.cause)
				if w.Master != tt.master || (w.Election > 0) != tt.master || said.Proof != tt.proof || len(said.VMs) != 2 {
					c.Broken("what-if: %+v", w)
				}
				failed := time.Now()
				if tt.cause == "hung" {
					victim.Freeze(true)
				} else {
					victim.PowerOff(tt.cause == "mains-lost")
				}
				if tt.master {
					failed = failed.Add(furtherElections(c, victim, w.Election.Duration()))
				}
				c.Until("the VMs where the what-if had them", 3*time.Minute, func() bool {
					return !slices.ContainsFunc(said.VMs, func(vm client.WhatIfVM) bool { return !slices.Equal(c.World.RunsOn(vm.VM), []haven.HostID{vm.To}) })
				})
				// Until they are measured, a start and a power-off are guessed at 5 s and 4 s.
				if took := time.Since(failed); said.Total.Duration() < took-3*time.Second || said.Total.Duration() > took+10*time.Second {
					c.Broken("it took %s; the what-if said %+v", took, said)
				}
				if late := time.Since(failed) - said.Proved.Duration(); tt.cause == "power-lost" && late.Abs() > time.Second {
					c.Broken("it took %s; the what-if expected the proof after %d ms", time.Since(failed), said.Proved)
				}
			}
			run(t, s)
		})
	}
}

// With nothing but a BMC, a loss of mains needs an operator. Asking changes nothing.
func TestWhatIfSaysWhatWouldNotRestart(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 3, VMs: 3, Script: func(c *sim.Cluster) {
		victim := c.Follower()
		w, mains := whatIf(c, victim, "mains-lost")
		if mains.Outcome != client.OutcomeBlocked || mains.Proof != "" || len(mains.VMs) != 1 || mains.VMs[0].Hold != haven.HoldFenceBlocked ||
			!strings.Contains(mains.Fix, string(victim.ID)) || !strings.Contains(w.Summary, "1 VM would stay down") {
			c.Broken("what-if: %+v", w)
		}
		var incidents []client.Incident
		var audit []client.Audit
		if c.Ask(c.Master(), "/v1/incidents", &incidents) != nil || c.Ask(c.Master(), client.PathAudit, &audit) != nil || len(incidents)+len(audit) > 0 {
			c.Broken("a what-if left %+v and %+v", incidents, audit)
		}

		var d client.Drill
		if err := c.Ask(victim, "/v1/drill?fail="+string(c.Master().ID), &d); err != nil || d.Election == 0 ||
			slices.ContainsFunc(d.Walks, func(w client.DrillWalk) bool {
				return len(w.VMs) != 1 || w.VMs[0].To == "" || w.ElectionAdds > d.Election
			}) ||
			slices.ContainsFunc(d.Asked, func(p client.DrillProbe) bool { return !p.OK }) {
			c.Broken("the drill of the master: %+v, %v", d, err)
		}

		victim.PowerOff(false)
		c.Recovered(time.Minute, victim.N())
		for host, want := range map[string]string{string(victim.ID): "has not rejoined", "nobody": "not found"} {
			if err := c.Ask(c.Master(), "/v1/hosts/"+host+"/what-if", &w); err == nil || !strings.Contains(err.Error(), want) {
				c.Broken("what-if of %s: %v, want %q", host, err, want)
			}
		}
	}})
}

// Whatever would keep a VM down is named, for the master's host beside a witness too.
func TestWhatIfNamesTheObstacle(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 2, Witnesses: 1, VMs: 2, Script: func(c *sim.Cluster) {
		victim, witness := c.At(1), c.At(3)
		path := "/v1/hosts/" + string(victim.ID)
		says := func(outcome client.Outcome, hold string) {
			var w client.WhatIf
			if !c.Until("a what-if with the hold "+hold, time.Minute, func() bool {
				c.Sleep(3 * time.Second)
				w = client.WhatIf{}
				return c.Ask(witness, path+"/what-if", &w) == nil && w.Cases[0].Outcome == outcome && w.Cases[0].VMs[0].Hold == hold && w.Cases[0].VMs[0].Why != ""
			}) || strings.Contains(w.Cases[0].VMs[0].Why, string(victim.ID)+":") {
				c.Broken("it says %+v", w)
			}
		}
		operate := func(path string, act any) {
			if err := c.Operate(path, act); err != nil {
				c.Broken("%s: %v", path, err)
			}
		}
		whatIf(c, victim, "hung")
		operate("/v1/disarm", client.Act{Reason: "test"})
		says(client.OutcomeBlocked, haven.HoldDisarmed)
		operate("/v1/arm", client.Act{})
		operate(path+"/maintenance", client.Act{Reason: "test"})
		says(client.OutcomeBlocked, haven.HoldMaintenance)
		operate(path+"/maintenance/end", client.Act{})
		c.At(2).Machine.Memory(1024)
		says(client.OutcomeBlocked, haven.HoldCapacity)
		c.At(2).Machine.Memory(8192)
		operate("/v1/vms/vm1/policy", client.VMAct{Protect: "no"})
		says(client.OutcomeNothing, "")
		operate("/v1/vms/vm1/policy", client.VMAct{Protect: "yes"})
		if err := c.Ask(victim, "/v1/hosts/"+string(witness.ID)+"/what-if", new(client.WhatIf)); err == nil || !strings.Contains(err.Error(), "witness") {
			c.Broken("what-if of the witness: %v", err)
		}
	}})
}

func TestDrillEndsAfterItsStarts(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.expect("haven drill --fail {host}", 0, `{vm} runs on kvm-\d [^.]* \d+\.\ds incident closed`, "!Slowest incident closed")
	})
}
