package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// The status advises a retry between Haven's own attempts, and one of them can begin at any moment.
func TestRetryDuringAStartSucceeds(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		c.Crash(1)
		c.Until("a start in progress", time.Minute, func() (ordered bool) {
			c.Ledger(func(s *ledger.State) { ordered = s.VMs[sim.VMID(1)].Phase == ledger.PhaseOrdered })
			return ordered
		})
		path := client.PathVM("vm1") + "/retry"
		if err := c.Operate(path, client.Act{By: "maria"}); err != nil {
			c.Broken("the retry was refused: %v", err)
		}
		if c.Operate(path, client.Act{By: "maria", AcceptOldDisks: true}) == nil {
			c.Broken("a retry with other disks was accepted, although it cannot change the start")
		}
	}})
}
