package sim_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestStartByHandOnALeavingHost guards P1: a start by hand cancels Haven's own also if the host that
// reports it has announced that it leaves.
func TestStartByHandOnALeavingHost(t *testing.T) {
	for _, reason := range []haven.LeaveReason{haven.LeaveShutdown, haven.LeaveStopped} {
		t.Run(string(reason), func(t *testing.T) {
			r := run(t, sim.Scenario{Seed: 1, Hosts: 3, VMs: 3, Script: func(c *sim.Cluster) {
				untilHealthy(c)
				home, leaving := c.Master(), c.Slave()
				announce := func(reason haven.LeaveReason) {
					ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
					defer cancel()
					if err := leaving.Agent().Announce(ctx, reason); err != nil {
						c.Broken("announce %q: %v", reason, err)
					}
				}
				off := c.On(func(e sim.Event) {
					if _, ordered := e.Command.(ledger.CommitOrder); ordered {
						home.HangLibvirt(true) // The master hears of the other copy meanwhile.
						c.After(3*time.Second, func() { home.HangLibvirt(false) })
						c.After(time.Millisecond, func() {
							announce(reason)
							c.UserStart(leaving, home.N())
						})
					}
				})
				c.Crash(home.N())
				c.Sleep(10 * time.Second)
				off()
				if on := c.World.RunsOn(sim.VMID(home.N())); !slices.Equal(on, []haven.HostID{leaving.ID}) {
					c.Broken("the VM runs on %v, want only %s", on, leaving.ID)
				}
				announce(haven.LeaveNone)
			}})
			if transcript := r.Transcript(true); !strings.Contains(transcript, "somebody started it there") {
				t.Errorf("the order was not refused:\n%s", transcript)
			}
		})
	}
}
