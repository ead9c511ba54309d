package sim_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// manyHosts are enough for all that a large cluster does in another way than a small one.
const manyHosts = 20

// withoutVote are the hosts that do not vote.
func withoutVote(c *sim.Cluster) []*sim.Host {
	voters := c.Voters()
	return slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return h.Witness || slices.Contains(voters, h.ID) })
}

// TestLarge plays faults where few hosts read each one's heartbeats, and orders do not name
// every host: P1, P2, P4, P7.
func TestLarge(t *testing.T) {
	race.Skip(t)
	for name, s := range map[string]sim.Scenario{
		"a host hangs": {Script: func(c *sim.Cluster) {
			h := withoutVote(c)[0]
			h.Freeze(true)
			c.Recovered(30*time.Second, h.N())
			once(c, 2, h.N())
			c.Ledger(func(s *ledger.State) {
				if o := s.VMs[sim.VMID(h.N())].Order; len(o.Absent) > 0 || o.AbsenceChecksum.Hosts != manyHosts-1 {
					c.Broken("the order names %d hosts, and has a roll of %d", len(o.Absent), o.AbsenceChecksum.Hosts)
				}
			})
		}},
		"a host is isolated": {Config: configured(powerOff), Script: func(c *sim.Cluster) {
			h := withoutVote(c)[0]
			c.Isolate(h, true)
			c.Recovered(90*time.Second, h.N()) // as among three
			commands(c, 0)
			once(c, 2, h.N())
		}},
		"two hosts that see each other are not isolated": {Config: configured(powerOff), Script: func(c *sim.Cluster) {
			two := withoutVote(c)[:2]
			c.Partition(two, true)
			c.Calm(70 * time.Second)
			verdict(c, two[0], time.Second, haven.VerdictPartitioned)
			if n := c.Count(sim.What(world.VMEnds)); n > 0 {
				c.Broken("%d VMs were stopped", n)
			}
		}},
		"the network fails all hosts, and they spare the store": {Script: func(c *sim.Cluster) {
			reader := withoutVote(c)[0]
			for _, h := range c.Hosts() {
				c.Isolate(h, true)
			}
			c.Calm(40 * time.Second)
			before := reader.Traffic().Records
			c.Calm(10 * time.Second)
			// Its own two, those of five voters, and of the next three by name.
			if n := reader.Traffic().Records - before; n == 0 || n > 11*2*9 {
				c.Broken("a host without a vote read %d beats in 10 s", n)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s.Seed, s.Hosts, s.VMs = 1, manyHosts, manyHosts
			run(t, s)
		})
	}
}

// TestLargeIsNotFoundedTwice: after a power cut most hosts come back, and none that has the
// ledger or reads the heartbeats of one that has. They find those in their search, and wait (P3).
func TestLargeIsNotFoundedTwice(t *testing.T) {
	race.Skip(t)
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 40, VMs: 1, Unsettled: true, Script: func(c *sim.Cluster) {
		c.Calm(3 * time.Second)
		byName := slices.SortedFunc(slices.Values(c.Hosts()), func(a, b *sim.Host) int { return cmp.Compare(a.ID, b.ID) })
		for _, h := range byName {
			h.PowerOff(false)
		}
		c.Sleep(time.Second)
		for _, h := range byName[16:37] {
			h.PowerOn()
		}
		c.Sleep(15 * time.Second)
		if m := c.Master(); m != nil {
			c.Broken("%s leads a second cluster", m.ID)
		}
	}})
}
