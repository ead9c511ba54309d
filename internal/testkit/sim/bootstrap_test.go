package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func TestNewLedgerBeginsAtTheNewestLevel(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 1, Script: func(c *sim.Cluster) {
		for _, e := range c.Since(0, sim.Commit) {
			if _, founds := e.Command.(ledger.Found); founds {
				continue
			}
			if raise, ok := e.Command.(ledger.RaiseLevel); !ok || raise.Level != ledger.Newest {
				c.Broken("the first command of the new ledger is %T%+[1]v", e.Command)
			}
			return
		}
		c.Broken("nothing was committed")
	}})
}

// Of eleven hosts, six have no ledger, and they are a majority. If they boot first after a power
// failure and no store shows the ledger, they must not create an empty one that replaces it (P7).
// They tell the operator to power the voters on.
func TestNonVotersCreateNoSecondLedger(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 11, VMs: 2, NoHeartbeats: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		c.Until("five voters", 2*time.Minute, func() bool { return len(c.Voters()) == 5 })
		voters := c.Voters()
		others := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return slices.Contains(voters, h.ID) })
		for _, h := range others { // Like a host that was added later, it now holds no bootstrap vote.
			h.KillAgent()
			h.LoseData()
			h.StartAgent()
			c.Sleep(5 * time.Second)
		}
		for _, h := range c.Hosts() {
			h.PowerOff(false)
		}
		for _, h := range others {
			h.PowerOn()
		}
		c.Sleep(30 * time.Second)
		if m := c.Master(); m != nil {
			c.Broken("%s is the master, although all voters are off", m.ID)
			return
		}
		advice := "'haven fence on " + string(slices.Min(voters)) + "'"
		for _, h := range others {
			if st, err := c.Status(h); err != nil || !strings.Contains(st.Readiness.Problems[0].Fix, advice) {
				c.Broken("the status of %s does not advise %s: %v", h.ID, advice, err)
			}
		}
		for _, id := range voters[:3] { // A majority
			if _, err := c.FenceOn(others[0], c.Host(id), client.Act{}); err != nil {
				c.Broken("%s cannot power %s on: %v", others[0].ID, id, err)
			}
		}
		for _, id := range voters[3:] {
			c.Host(id).PowerOn()
		}
		c.Recovered(2*time.Minute, 1, 2)
		c.Ledger(func(s *ledger.State) {
			if s.Generation != 1 {
				c.Broken("the ledger is of generation %d", s.Generation)
			}
		})
	}})
}

// P7: most hosts lose their logs while the only host with the ledger is away, and no store shows it.
func TestWipedLogsCreateNoSecondLedger(t *testing.T) {
	t.Parallel()
	script := func(c *sim.Cluster) {
		c.Until("three voters", 2*time.Minute, func() bool { return len(c.Voters()) == 3 })
		for _, h := range c.Hosts() {
			h.KillAgent()
		}
		c.AllStores(sim.StoreFails)
		for _, h := range c.Hosts()[1:] {
			h.LoseLog()
			h.StartAgent()
		}
		c.Sleep(time.Minute)
		if m := c.Master(); m != nil {
			c.Broken("%s is the master of an empty ledger", m.ID)
		}
		c.RecoverQuorum(c.At(1))
	}
	for _, noStore := range []bool{true, false} {
		run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: noStore, PoolApart: true, Script: script})
	}
}

// P7: the witness has the only copy of the ledger, and is away. It writes no heartbeats, so the stores do
// not show that copy.
func TestAbsentWitnessPreventsASecondLedger(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 2, Witnesses: 1, VMs: 2, Script: func(c *sim.Cluster) {
		c.Until("three voters", 2*time.Minute, func() bool { return len(c.Voters()) == 3 })
		c.Sleep(5 * time.Second)
		for _, h := range c.Hosts() {
			h.KillAgent()
		}
		for _, h := range c.Hosts()[:2] {
			h.LoseLog()
			h.StartAgent()
		}
		c.Sleep(time.Minute)
		if m := c.Master(); m != nil {
			c.Broken("%s is the master of an empty ledger", m.ID)
		}
		c.RecoverQuorum(c.At(3))
	}})
}

// P7: the host that has the ledger is away. Of the other two, one has lost its data directory, and only the other
// remembers that a ledger existed. The first host is the one that would create the cluster.
func TestOneHostsMemoryPreventsASecondLedger(t *testing.T) {
	t.Parallel()
	for _, hosts := range []struct{ forgets, remembers int }{{1, 2}, {2, 1}} {
		run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: true, Script: func(c *sim.Cluster) {
			c.Until("three voters", 2*time.Minute, func() bool { return len(c.Voters()) == 3 })
			c.Sleep(5 * time.Second)
			for _, h := range c.Hosts() {
				h.KillAgent()
			}
			c.At(hosts.forgets).LoseData()
			c.At(hosts.remembers).LoseLog()
			c.At(1).StartAgent()
			c.At(2).StartAgent()
			c.Sleep(3 * time.Minute)
			if m := c.Master(); m != nil {
				c.Broken("%s is the master of an empty ledger", m.ID)
			}
			if _, err := c.Status(c.At(hosts.forgets)); err == nil || !strings.Contains(err.Error(), "Start havend on the other hosts") {
				c.Broken("the status of a host that knows no cluster does not say what to do: %v", err)
			}
			c.RecoverQuorum(c.At(3))
		}})
	}
}

// P1, P7: most hosts lose their whole data directories while the host with the ledger is away, and there is no store.
// Nothing shows them that a ledger exists.
func TestHostsWithoutAnyTraceCreateNoSecondLedger(t *testing.T) {
	t.Parallel()
	byDefault := func(yaml string) string { return strings.Replace(yaml, "bootstrap_expect: 2\n", "", 1) }
	run(t, sim.Scenario{Seed: 1, VMs: 3, NoHeartbeats: true, Config: byDefault, Script: func(c *sim.Cluster) {
		c.Until("three voters", 2*time.Minute, func() bool { return len(c.Voters()) == 3 })
		c.Sleep(5 * time.Second)
		for _, h := range c.Hosts() {
			h.KillAgent()
		}
		for _, h := range c.Hosts()[:2] {
			h.LoseData()
			h.StartAgent()
		}
		c.Sleep(3 * time.Minute)
		if m := c.Master(); m != nil {
			c.Broken("%s is the master of an empty ledger", m.ID)
		}
		c.RecoverQuorum(c.At(3))
	}})
}
