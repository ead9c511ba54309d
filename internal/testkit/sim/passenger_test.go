package sim_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// rider is the number of the VM that is not protected.
const rider = 4

// TestPassengers moves a VM that is not protected. Haven never starts it, and in the end
// one host starts it by itself: the one that has it (P1).
func TestPassengers(t *testing.T) {
	scripts := map[string]func(c *sim.Cluster, h *sim.Host) (home *sim.Host){
		"the master dies, failback": func(c *sim.Cluster, h *sim.Host) *sim.Host {
			setOff(c, "/v1/hosts/"+string(h.ID)+"/maintenance", client.Act{VMs: "migrate"})
			m := c.Master()
			m.KillAgent()
			c.After(20*time.Second, m.StartAgent)
			c.Until("an empty host", 3*time.Minute, func() bool { return len(h.Machine.Present()) == 0 })
			c.Sleep(40 * time.Second)
			operate(c, "/v1/hosts/"+string(h.ID)+"/maintenance/end")
			c.Until("its return", 3*time.Minute, func() bool { return slices.Contains(h.Machine.Present(), sim.VMID(rider)) })
			return h
		},
		"one VM": func(c *sim.Cluster, _ *sim.Host) *sim.Host {
			to := c.Master()
			setOff(c, "/v1/vms/vm4/migrate", client.Act{To: to.ID})
			return to
		},
		"the source dies": func(c *sim.Cluster, h *sim.Host) *sim.Host {
			setOff(c, "/v1/vms/vm4/migrate", client.Act{})
			h.PowerOff(false)
			c.Sleep(time.Minute)
			if at := c.World.RunsOn(sim.VMID(rider)); len(at) > 0 {
				c.Broken("it runs on %v", at)
			}
			h.PowerOn()
			return h
		},
	}
	failback := func(yaml string) string {
		return strings.Replace(yaml, "\nhosts:", "\nmigration: {failback: true}\nhosts:", 1)
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Scenario{Seed: 1, VMs: 3, Config: failback, Script: func(c *sim.Cluster) {
				c.On(func(e sim.Event) {
					if e.What == sim.StartCall && e.VM == sim.VMID(rider) {
						t.Errorf("Haven starts it on %s", e.Host)
					}
				})
				h := c.Follower()
				makeRider(c, h)
				handedBack(c, script(c, h))
			}})
		})
	}
}

// makeRider starts a VM that is not protected, and that starts with its host.
func makeRider(c *sim.Cluster, h *sim.Host) {
	c.UserStart(h, rider)
	h.Machine.Autostart(sim.VMID(rider), true)
	h.Machine.MoveTakes(10 * time.Second)
	c.Sleep(5 * time.Second)
	if err := c.Operate("/v1/vms/vm4/policy", client.VMAct{By: "op", Protect: "no"}); err != nil {
		c.Broken("unprotect: %v", err)
	}
	handedBack(c, h)
}

// setOff returns when the VM is on its way, and is shown so.
func setOff(c *sim.Cluster, path string, act client.Act) {
	act.By, act.Reason = "op", "test"
	if err := c.Operate(path, act); err != nil {
		c.Broken("%s: %v", path, err)
	}
	c.Until("its migration", time.Minute, func() bool { return len(c.World.RunsOn(sim.VMID(rider))) == 2 })
	var vm client.VMDetail
	if err := c.Ask(c.Master(), "/v1/vms/vm4", &vm); err != nil || vm.Protected || vm.NotProtected != "opted-out" || vm.Migration == nil {
		c.Broken("it is shown as %+v: %v", vm, err)
	}
}

// handedBack waits until the ledger does not have the VM, and looks who would start it.
func handedBack(c *sim.Cluster, home *sim.Host) {
	c.Until("the end of its record", 3*time.Minute, func() (gone bool) {
		c.Ledger(func(s *ledger.State) { gone = s.VMs[sim.VMID(rider)] == nil })
		return gone
	})
	c.Sleep(15 * time.Second)
	for _, h := range c.Hosts() {
		inv, err := h.Machine.Hypervisor().Inventory(context.Background())
		if info, listed := inv.Find(sim.VMID(rider)); err != nil || listed != (h == home) || info.Autostart != listed {
			c.Broken("it belongs to %s, and %s has %+v: %v", home.ID, h.ID, info, err)
		}
	}
}
