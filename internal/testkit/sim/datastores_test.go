package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// A VM restarts on the only host that has its datastore and its network, although that host is the fullest.
func TestRestartAvoidsUnfitHost(t *testing.T) {
	datastore := func(f sim.StoreFault) func(*sim.Cluster, *sim.Host) {
		return func(c *sim.Cluster, h *sim.Host) { c.BreakDatastore(h, 2, f) }
	}
	for name, fault := range map[string]func(*sim.Cluster, *sim.Host){
		"hung": datastore(sim.StoreHangs), "failing": datastore(sim.StoreFails),
		"read-only": datastore(sim.StoreReadOnly), "unmounted": datastore(sim.StoreUnmounted),
		"no bridge": func(c *sim.Cluster, h *sim.Host) { c.RemoveBridge(h, true) },
		"no filter": func(c *sim.Cluster, h *sim.Host) { c.RemoveFilter(h, true) },
	} {
		t.Run(name, func(t *testing.T) {
			datastores := []sim.Datastore{{Store: 1}, {Block: name == "failing"}}
			run(t, sim.Scenario{Seed: 1, VMs: 4, Datastores: datastores, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
				c.At(3).Machine.Memory(4096)
				fault(c, c.At(2))
				c.Sleep(10 * time.Second)
				c.At(1).PowerOff(false)
				c.Recovered(3*time.Minute, 1, 4)
				if at := c.World.RunsOn(sim.VMID(4)); !slices.Equal(at, []haven.HostID{c.At(3).ID}) {
					c.Broken("vm4 runs on %v", at)
				}
			}})
		})
	}
}
