package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// afterBlackoutWithout runs a script after a blackout, from which the hosts return without something that vm2 needs.
func afterBlackoutWithout(t *testing.T, remove func(*sim.Cluster, *sim.Host, bool), script func(*desk)) {
	t.Helper()
	whenReady(t, func(s *sim.Scenario) {
		installed(3, setup.Plan{})(s)
		s.Datastores = []sim.Datastore{{Store: 1}}
	}, func(d *desk) {
		d.cutMains()
		for _, h := range d.Hosts() {
			remove(d.Cluster, h, true)
			h.PowerOn()
		}
		script(d)
	})
}

func TestVMStartsWhenALateBridgeIsThere(t *testing.T) {
	for _, minutes := range []time.Duration{4, 10, 30} {
		t.Run(fmt.Sprintf("%d minutes", minutes), func(t *testing.T) {
			afterBlackoutWithout(t, (*sim.Cluster).RemoveBridge, func(d *desk) {
				d.Sleep(minutes * time.Minute)
				d.expect("haven vms vm2", cli.ExitOK, "bridge:br0 is missing")
				d.RemoveBridge(d.At(2), false)
				d.untilRunsOn(15*time.Second, 2, d.At(2))
			})
		})
	}
}

func TestNewMasterStartsVMOnTheFirstHostWithItsBridge(t *testing.T) {
	afterBlackoutWithout(t, (*sim.Cluster).RemoveBridge, func(d *desk) {
		d.Sleep(5 * time.Minute)
		d.RemoveBridge(d.At(3), false)
		d.restartMaster()
		d.untilRunsOn(30*time.Second, 2, d.At(3))
	})
}

func TestVMStartsWhenALateFilterIsThere(t *testing.T) {
	afterBlackoutWithout(t, (*sim.Cluster).RemoveFilter, func(d *desk) {
		d.Sleep(5 * time.Minute)
		d.RemoveFilter(d.At(2), false)
		d.untilRunsOn(15*time.Second, 2, d.At(2))
	})
}
