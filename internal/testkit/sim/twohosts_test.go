package sim_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestTwoHostSeeds is TestSeeds with two hosts and no witness.
func TestTwoHostSeeds(t *testing.T) {
	failedBefore := []uint64{
		20,
		205,       // P11: a new master repeated a lock release.
		241,       // P2: a false off just before the host hung.
		285,       // P9: the later master was cut off itself.
		417,       // A stale copy resumes while the VM runs elsewhere.
		950,       // P9: a restore left a migrated VM paused, and it counted as running.
		20817029,  // P7: the copy that keeps a host cut off after a restore is paused.
		20817550,  // P9: a migrating VM's outage counted from the announcement of a shutdown.
		20817765,  // A restart ignored the anti-affinity of a VM that a user had just started.
		20818456,  // P9: a report that a partition had delayed dated a crash too late.
		20818721,  // P9: the next master was frozen while the other host shut down, and dated the outage too early.
		20818948,  // P9: the same, but it was frozen before the shutdown was announced.
		208210026, // P7: a host that had lost a mount erased the identity of a disk after a migration.
		208210050, // P1: a false off counted because the store failed just before the host's next heartbeat.
		208210087, // P9: a stop from before another master's term dated a later outage.
		660009,    // P2: a false off counted because a stalled read made a new heartbeat look old.
		271185047, // A migration was planned while the commit of a start order for the same host had timed out.
		271315054, // A user starts, snapshots and stops a VM just after its start order reached libvirt.
		271315055, // P9: a VM crashed while it was still paused after a migration, and its outage counted from the crash.
		271415039, // P9: a new master saw no full list of VMs during a shutdown, and counted from its announcement.
		271600054, // A user stops a VM while its host is shutting down.
		271600111, // The disk fills up while an agent starts, and Raft panicked when it wrote its term.
	}
	for _, seed := range seedsAnd(1, failedBefore...) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := guardedChaos(seed, nil)
			s.Hosts, s.Witnesses, s.VMs = 2, 0, 6
			run(t, s)
		})
	}
}

func TestTwoHostPredictions(t *testing.T) {
	failedBefore := []uint64{
		167, 265, // A host that does not report takes over.
		445,       // An outdated report let a VM skip its start order.
		598,       // Each failed write of the vote restarted the detection.
		20817703,  // The plan for an unchecked VM did not name the unreliable connection.
		20818002,  // An operator powers off the hung host, which Haven must not do with fencing.action none.
		20818468,  // The plan took the store of a host that does not report for failed.
		208210063, // A master that had just booted waited for the boot of a host whose helper it had seen running.
		270104030, // The plan counted an undefined VM that only the failing host kept in the ledger.
		270104167, // The predictions sampled a store that tears only in the moments in which it worked.
		271100013, // The predictions missed that the detector still waited for idle disks after the visible writes had ended.
		271130014, // An outage of the fence devices that the host had outlived delayed its power-off.
		271140019, // The plan promised a VM whose disks had changed while its agent was down.
		271140337, // A VM that the storage cut frees starts after one that needs the power-off, and so is placed after it.
		271170389, // The master cannot reach its own BMC, and cannot ask the other host, which can.
	}
	playPredictions(t, seedsAnd(2, failedBefore...), nil, true)
}

// readinessSays waits until a host's status has a problem with a text, or with "" until it has no blocking one.
func readinessSays(c *sim.Cluster, h *sim.Host, text string) {
	var problems []client.ReadinessProblem
	if !c.Until(fmt.Sprintf("the readiness %q", text), 2*time.Minute, func() bool {
		st, err := c.Status(h)
		if c.Sleep(time.Second); err != nil || st.Readiness == nil {
			return false
		}
		problems = st.Readiness.Problems
		return (text != "") == slices.ContainsFunc(problems, func(p client.ReadinessProblem) bool {
			return p.Level == client.LevelBlocking && strings.Contains(p.Text(), text)
		})
	}) {
		c.Broken("the problems are %+v", problems)
	}
}

// keepsMaster lets time pass without a power command, a start or an election.
func keepsMaster(c *sim.Cluster, fault func(), d time.Duration) {
	var before, after client.Raft
	master := c.Master()
	err := c.Ask(master, client.PathRaft, &before)
	fault()
	c.Calm(d)
	c.HealAll()
	readinessSays(c, master, "")
	if err != nil || c.Ask(master, client.PathRaft, &after) != nil || after.Leader != master.ID || after.Term != before.Term {
		c.Broken("%s led term %d, and now %s leads term %d (%v)", master.ID, before.Term, after.Leader, after.Term, err)
	}
}

func TestTwoHosts(t *testing.T) {
	race.Skip(t)
	dies := func(c *sim.Cluster, h *sim.Host) {
		h.PowerOff(false)
		c.Recovered(15*time.Second, h.N())
	}
	unplugged := func(c *sim.Cluster, dark, survivor *sim.Host) {
		dark.PowerOff(true)
		c.Calm(30 * time.Second)
		c.Crash(survivor.N())
		c.Recovered(5*time.Second, survivor.N())
		startedWithout(c, survivor.N(), dark)
		c.Calm(time.Minute) // The dark host's own VM waits for a proof.
	}
	for name, script := range map[string]func(c *sim.Cluster, master, other *sim.Host){
		"each dies in turn": func(c *sim.Cluster, master, other *sim.Host) {
			readinessSays(c, master, "")
			dies(c, master)
			master.PowerOn()
			c.Until("its return", time.Minute, func() bool { return other.Agent().Verdict(master.ID) == haven.VerdictHealthy })
			readinessSays(c, other, "")
			dies(c, other)
		},
		"a host without its agent hangs after the other has lost power": func(c *sim.Cluster, master, other *sim.Host) {
			other.PowerOff(false)
			c.Recovered(15*time.Second, other.N())
			master.KillAgent()
			other.PowerOn()
			c.Until("a verdict", time.Minute, func() bool { return other.Up() && other.Agent().Verdict(master.ID) == haven.VerdictAgentDown })
			master.Freeze(true)
			c.Recovered(3*time.Minute, master.N(), other.N())
		},
		"the follower dies": func(c *sim.Cluster, _, other *sim.Host) { dies(c, other) },
		"a VM crashes while the old master is unplugged": unplugged,
		"a VM crashes while the follower is unplugged":   func(c *sim.Cluster, master, other *sim.Host) { unplugged(c, other, master) },
		"a running host that looks unplugged keeps its VM": func(c *sim.Cluster, master, other *sim.Host) {
			other.BMC.SetPassword("unknown")
			c.Isolate(other, true)
			c.Store(other, sim.StoreHangs)
			c.Calm(3 * time.Minute)
			if len(protectedOn(c, master)) != 1 {
				c.Broken("%s has the VMs %v", master.ID, protectedOn(c, master))
			}
		},
		"the master hangs": func(c *sim.Cluster, master, _ *sim.Host) {
			master.Freeze(true)
			c.Recovered(time.Minute, master.N())
		},
		"a cut cable": func(c *sim.Cluster, master, other *sim.Host) {
			keepsMaster(c, func() {
				c.CutOneWay(master, other, true)
				c.CutOneWay(other, master, true)
				readinessSays(c, other, "it is the master with the vote of store store1")
			}, time.Minute)
		},
		"the store is lost": func(c *sim.Cluster, master, _ *sim.Host) {
			keepsMaster(c, func() {
				c.AllStores(sim.StoreHangs)
				readinessSays(c, master, "would need the vote of store store1")
			}, time.Minute)
		},
		"the master's network fails before it does": func(c *sim.Cluster, master, _ *sim.Host) {
			c.Isolate(master, true)
			c.Calm(8 * time.Second)
			dies(c, master)
		},
		"maintenance and a reboot": func(c *sim.Cluster, master, other *sim.Host) {
			if err := c.Operate("/v1/hosts/"+string(master.ID)+"/maintenance", client.Act{Reason: "patches", VMs: "migrate"}); err != nil {
				c.Broken("%v", err)
			}
			c.Until("an empty host", time.Minute, func() bool { return len(protectedOn(c, other)) == 2 && len(protectedOn(c, master)) == 0 })
			master.ShutDown()
			c.Calm(time.Minute)
			if c.Master() != other {
				c.Broken("%s is not the master", other.ID)
			}
		},
		"only the host that died first returns": func(c *sim.Cluster, master, other *sim.Host) {
			dies(c, other)
			c.Sleep(20 * time.Second)
			master.PowerOff(false)
			other.PowerOn()
			c.Recovered(2*time.Minute, 1, 2)
		},
		"a host loses its data directory": func(c *sim.Cluster, master, other *sim.Host) {
			master.KillAgent()
			master.LoseData()
			master.StartAgent()
			c.Until("a new vote", 2*time.Minute, c.StoreVotes)
			readinessSays(c, other, "")
			dies(c, other)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 2, VMs: 2, PoolApart: true, PlainHelpers: true, Script: func(c *sim.Cluster) { script(c, c.Master(), c.Follower()) }})
		})
	}
}

// The follower has no master during a cut, and must not be reset for that.
func TestTwoHostsWithWatchdogs(t *testing.T) {
	race.Skip(t)
	run(t, sim.Scenario{Seed: 1, Hosts: 2, VMs: 2, Watchdogs: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		master, other := c.Master(), c.Follower()
		boot := other.Boot()
		keepsMaster(c, func() { c.Isolate(other, true) }, 2*time.Minute)
		if other.Boot() != boot {
			c.Broken("%s was reset", other.ID)
		}
		master.PowerOff(true)
		c.Recovered(3*time.Minute, master.N())
	}})
}

// The master loses its ledger while the other host is cut off, so two of the three votes are missing. The test
// follows docs/reference/disaster-recovery.md, and recovers from a ledger that knows of neither the cut nor the restart.
func TestTwoHostsRecoverFromALedgerWithoutTheCut(t *testing.T) {
	race.Skip(t)
	run(t, sim.Scenario{Seed: 1, Hosts: 2, VMs: 2, Cuts: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		other, master := notMaster(c, 2), c.At(1)
		stall(other)
		movedOff(c, other, time.Minute, 2)
		c.Sleep(time.Minute)
		master.KillAgent()
		master.LoseData()
		master.StartAgent()
		other.Freeze(false)
		c.Calm(time.Minute)
		if m := c.Master(); m != nil {
			c.Broken("%s became the master with one vote", m.ID)
		}
		other.PowerOff(false)
		other.PowerOn()
		c.Calm(time.Minute)
		c.RecoverQuorumBeside(other, nil) // The ledger that was lost had more entries, and no host is left on it.
		c.Until("a master", time.Minute, func() bool { return c.Master() != nil })
		if err := c.Operate("/v1/hosts/"+string(other.ID)+"/fence/readmit", client.Act{Reason: "it has rebooted"}); err != nil {
			c.Broken("readmit: %v", err)
		}
		readmitted(c, other, time.Minute)
		c.Calm(time.Minute)
		statusUntil(c, other, "both VMs to run", func(st client.Status) bool { return st.VMsUp == 2 })
		c.Until("the store's vote", 2*time.Minute, c.StoreVotes)
	}})
}

// gateway always answers pings.
type gateway struct{}

func (gateway) Ping(context.Context, netip.Addr) (haven.Tri, string) { return haven.Yes, "" }
func (gateway) Gateways() ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
}

func TestTwoHostsIsolatedMasterHandsOver(t *testing.T) {
	race.Skip(t)
	run(t, sim.Scenario{
		Seed: 1, Hosts: 2, VMs: 2, PlainHelpers: true,
		Wrap: func(h *sim.Host, d *agent.Deps) {
			if h.N() == 2 {
				d.Echo = gateway{}
			}
		},
		Script: func(c *sim.Cluster) {
			master := c.Master()
			c.Isolate(master, true)
			c.Calm(time.Minute)
			if c.Master() != c.At(2) || c.Verdict(master) != haven.VerdictIsolated {
				c.Broken("the other host did not take over from %s", master.ID)
			}
		},
	})
}

func TestTwoHostsRoll(t *testing.T) {
	race.Skip(t)
	whenReady(t, func(s *sim.Scenario) { s.Hosts, s.VMs = 2, 2 }, func(d *desk) {
		d.expect(fullRoll, 0)
		d.wantPrograms(4)
		if starts, boots := d.Count(sim.StartCall), len(d.Since(time.Second, "power-on")); starts > 0 || boots != 2 {
			d.Broken("%d VMs were booted, and %d hosts", starts, boots)
		}
	})
}
