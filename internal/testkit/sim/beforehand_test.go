package sim_test

import (
	"context"
	"testing"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func TestStartConditionIsTriedWhileAllIsWell(t *testing.T) {
	atDesk(t, nil, func(d *desk) {
		warning := []any{client.CauseStartCondition}
		d.World.Silence(sim.VMID(2))
		d.expect("haven vm set vm1 start_after=vm2/tcp:5432/300", cli.ExitOK)
		d.await(warning, true)
		d.expect("haven plan --fail "+string(d.At(1).ID), cli.ExitOK, `it would wait 5 min for vm2 \(tcp:5432\)`)
		d.World.Silence()
		d.await(warning, false)
	})
}

// vm1 prefers the second host, whose own programs use all its memory.
func TestFailoverAvoidsAHostThatNeedsItsMemoryItself(t *testing.T) {
	withOSDs := func(s *sim.Scenario) {
		s.Wrap = func(h *sim.Host, deps *agent.Deps) {
			if h.N() != 2 {
				return
			}
			read := deps.Hypervisor.Usage
			deps.Hypervisor.Usage = func(ctx context.Context) (usage.Counters, error) {
				c, err := read(ctx)
				c.HostMiB = c.AvailableMiB
				return c, err
			}
		}
	}
	atDesk(t, withOSDs, func(d *desk) {
		d.expect("haven vm set vm1 preferred_hosts="+string(d.At(2).ID), cli.ExitOK)
		d.Sleep(usage.Span)
		d.await([]any{client.CauseSmallReserve}, true)
		d.At(1).PowerOff(false)
		d.untilOn(d.At(3), 1)
	})
}
