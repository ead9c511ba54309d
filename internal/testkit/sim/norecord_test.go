package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// The others have other storage mounted as their only store, so they could not see the first host's heartbeat stop.
func TestCheckFailsIfNoSurvivorEverSawTheHostsHeartbeat(t *testing.T) {
	race.Skip(t)
	for name, tc := range map[string]struct{ witnesses, master int }{
		"it is the master":           {0, 1},
		"another host is the master": {0, 2},
		"the witness is the master":  {1, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sim.Scenario{Seed: 1, Hosts: 3 - tc.witnesses, Witnesses: tc.witnesses, VMs: 2, PlainHelpers: true, Unsettled: true}
			s.Script = func(c *sim.Cluster) {
				c.Until("three voters", 2*time.Minute, func() bool { return len(c.Voters()) == 3 })
				if to := c.At(tc.master); c.Master() != to {
					if err := c.Operate(client.PathTransfer, client.Act{By: "op", To: to.ID}); err != nil {
						c.Broken("transfer to %s: %v", to.ID, err)
					}
				}
				for _, h := range c.Hosts()[1:] {
					c.Store(h, sim.StoreSecond)
				}
				c.Sleep(70 * time.Second)
				hung := c.At(1)
				st, err := c.Status(c.At(tc.master))
				if err != nil || st.Readiness.Hosts[0].Host != hung.ID || st.Readiness.Hosts[0].Hang.Recovers != haven.No {
					c.Broken("the check does not fail for %s: %+v, %v", hung.ID, st.Readiness, err)
				}
				c.Fail(hung, sim.Hang)
				c.Sleep(30 * time.Second)
				if verdict := c.Verdict(hung); verdict != haven.VerdictUnknown {
					c.Broken("the check failed, but the verdict is %s", verdict)
				}
			}
			run(t, s)
		})
	}
}
