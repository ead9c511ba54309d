package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestLostMasterIsFoundSoon guards P7: the death of the master's own host is found hardly
// later than that of another one. The others elect a new master as soon as the old one was
// silent for the heartbeat timeout, and the new one asks the BMC at once. All times are
// virtual. They are those of the middle one of many lives: two candidates may stand at the
// same moment, and a new master may have to suspect the old one first.
func TestLostMasterIsFoundSoon(t *testing.T) {
	race.Skip(t)
	const lives = 21
	var elected, found []time.Duration // found counts from the election
	for seed := range uint64(lives) {
		run(t, sim.Scenario{Seed: seed + 1, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
			c.Sleep(time.Duration(c.Rand().Int64N(int64(2 * time.Second))))
			lost, begun := c.Master(), c.Now()
			lost.PowerOff(false)
			c.Until("another master", time.Minute, func() bool { m := c.Master(); return m != nil && m != lost })
			elected, begun = append(elected, c.Now()-begun), c.Now()
			c.Until("the verdict", time.Minute, func() bool {
				m := c.Master()
				return m != nil && m != lost && m.Agent().Verdict(lost.ID) == haven.VerdictDead
			})
			found = append(found, c.Now()-begun)
		}})
	}
	slices.Sort(elected)
	slices.Sort(found)
	t.Logf("elected after %v, found dead %v later", elected, found)
	if elected[lives/2] > 1200*time.Millisecond {
		t.Errorf("another master after %v, of which the middle one is to be at most 1.2 s", elected)
	}
	// The silence counts from the old master's last word, not from the election.
	if found[lives-1] > 700*time.Millisecond {
		t.Errorf("the new master found the host dead after %v, which are to be at most 0.7 s", found)
	}
}

// TestHandedOverMasterIsNotSuspected: a master that hands over to another host is
// not suspected by it, however often (P4). Its first report may be refused, because who
// was elected a moment ago is not ready.
func TestHandedOverMasterIsNotSuspected(t *testing.T) {
	for seed := range uint64(3) {
		run(t, sim.Scenario{Seed: seed + 1, VMs: 3, Script: func(c *sim.Cluster) {
			for range 20 {
				c.Sleep(time.Duration(c.Rand().Int64N(int64(2 * time.Second))))
				old := c.Master()
				if err := c.Operate(client.PathTransfer, client.Act{Reason: "to see what follows"}); err != nil {
					t.Fatal(err)
				}
				c.Until("another master", time.Minute, func() bool { m := c.Master(); return m != nil && m != old })
				for range 60 {
					c.Sleep(50 * time.Millisecond)
					if m := c.Master(); m != nil && m.Agent().Verdict(old.ID) != haven.VerdictHealthy {
						t.Fatalf("P4: %s holds %s for %s, which just handed over to it", m.ID, old.ID, m.Agent().Verdict(old.ID))
					}
				}
			}
		}})
	}
}
