package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestScriptEndsDuringAStartByHand ends a script while an order's target is held back for a start
// by hand. Healing releases the target, so the user must still end that copy.
func TestScriptEndsDuringAStartByHand(t *testing.T) {
	r := run(t, sim.Scenario{Seed: 1, VMs: 3, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		c.Sleep(2 * time.Second)
		c.StartBesideTarget(1)
		for end := c.Now() + time.Second; len(c.World.RunsOn(sim.VMID(1))) == 0; c.Sleep(100 * time.Microsecond) {
			if c.Now() > end {
				c.Broken("the VM was not started by hand")
				return
			}
		}
	}})
	if transcript := r.Transcript(false); strings.Count(transcript, "vm1 ends on") != 2 {
		t.Errorf("want the crash and the end of the copy that was started by hand:\n%s", transcript)
	}
}
