package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// P1: the file does not set restart.start_guard. A VM has failed over, and its host boots without a network.
func TestStartWithoutAMasterIsRefusedByDefault(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Guard: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		former := c.Follower()
		former.PowerOff(false)
		if !c.Recovered(time.Minute, former.N()) {
			return
		}
		c.Isolate(former, true)
		former.PowerOn()
		c.Sleep(20 * time.Second)
		if err := c.GuardedStart(former, former.N()); err == nil || !strings.Contains(err.Error(), "Haven refuses") {
			c.Broken("the start by hand gave %v, want a refusal", err)
		}
		c.Isolate(former, false)
	}})
}

func TestPulledPlugFailsTheCheckUntilItIsAccepted(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		const accept = "haven config set fencing.pulled_plug=operator"
		d.expect("haven config unset fencing.pulled_plug", cli.ExitOK)
		d.Sleep(5 * time.Second)
		d.expect("haven status --check", cli.ExitUnhealthy, "NOT READY for a host that loses all power", accept)
		d.expect("haven doctor", cli.ExitUnhealthy, "after a pulled plug", accept)
		d.expect("haven vm show {vm}", cli.ExitOK, "not ready: if its host loses all power")
		d.expect(accept, cli.ExitOK)
		d.Sleep(5 * time.Second)
		d.expect("haven status --check", cli.ExitOK, "Warning .*after a power loss", "!PROBLEM")
	})
}

func TestRollGoesOnWhenAPulledPlugBeginsToFailTheCheck(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.expect("haven roll --reboot --detach", cli.ExitOK)
		d.expect("haven config unset fencing.pulled_plug", cli.ExitOK)
		var state ledger.RollState
		d.poll("the end of the roll", time.Hour, func() bool {
			d.Ledger(func(s *ledger.State) { state = s.Rollout.State })
			return state != ledger.RollRunning
		})
		if state != ledger.RollDone {
			d.Broken("the roll is %s", state)
		}
		d.expect("haven status --check", cli.ExitUnhealthy, "after a power loss")
	})
}

func TestMissingHookFailsTheCheck(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.noHook.Store(true)
		restartAgent(d.Cluster, d.h)
		d.expect("haven status --check", cli.ExitUnhealthy, "PROBLEM {host}: starts by hand are not checked")
		d.expect("haven status -o json", cli.ExitOK, "The start guard does not work", "could run a VM twice")
		d.noHook.Store(false)
		restartAgent(d.Cluster, d.h)
		d.expect("haven status --check", cli.ExitOK)
	})
}
