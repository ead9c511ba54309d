package sim_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// replaceMaster kills the master's agent, starts it again, and waits for a master.
func replaceMaster(c *sim.Cluster) {
	m := c.Master()
	m.KillAgent()
	c.Sleep(5 * time.Second)
	m.StartAgent()
	c.Until("a master", time.Minute, func() bool { return c.Master() != nil })
}

// TestShutDownHostIsAnnounced: within seconds of a clean shutdown, the status, the list of VMs and
// one notification name the VMs that are down and a command, and that command starts them.
func TestShutDownHostIsAnnounced(t *testing.T) {
	for name, tt := range map[string]struct{ master, unplugged bool }{
		"proved off": {}, "the master": {master: true}, "unplugged at once": {unplugged: true},
	} {
		if testing.Short() && !tt.master {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mail inbox
			run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 10, Wrap: mail.wrap, Script: func(c *sim.Cluster) {
				h := c.Follower()
				if tt.master {
					h = c.Master()
				}
				command := fmt.Sprintf(`haven fence confirm %s`, h.ID)
				announced := func() {
					all, _ := required(c)
					if len(all) != 1 || all[0].Reason != haven.HoldHostShutDown || all[0].Count != 2 || !all[0].Down || all[0].Command != command {
						c.Broken("status asks for %+v", all)
					}
				}
				h.ShutDown()
				h.PowerOff(tt.unplugged)
				c.Calm(10 * time.Second)
				announced()
				c.Calm(6 * time.Minute)
				sent := slices.Concat(mail.take(recovery.KindActionRequired), mail.take("vm-held"), mail.take("hold-lasts"))
				if len(sent) != 1 || !strings.HasPrefix(sent[0].Text, "2 VMs are down") || !strings.HasSuffix(sent[0].Do, command) {
					c.Broken("notifications: %+v", sent)
				}
				want := haven.VMShutOff
				if tt.unplugged {
					want = haven.VMUnknown
				}
				if vm := get[client.VMDetail](c, fmt.Sprint("/v1/vms/vm", h.N())); vm.State != want || vm.Summary.Command != command {
					c.Broken("the VM is %s, held by %+v", vm.State, vm.Hold)
				}
				replaceMaster(c)
				c.Calm(15 * time.Second)
				announced()
				operate(c, "/v1/hosts/"+string(h.ID)+"/confirm-dead")
				c.Recovered(time.Minute, h.N(), h.N()+5)
				if all, _ := required(c); len(all) > 0 {
					c.Broken("after the recovery, status asks for %+v", all)
				}
				commands(c, 0)
			}})
		})
	}
}

// TestStalledShutdownIsNoProof: a host that announced its shutdown and still runs keeps its VMs,
// whatever the delay or an unforced confirmation says (P1).
func TestStalledShutdownIsNoProof(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, VMs: 3, Unsettled: true, Config: configured("{shutdown: {restart_after: 30s}}"), Script: func(c *sim.Cluster) {
		h := c.Follower()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := h.Agent().Leave(ctx, haven.LeaveShutdown); err != nil {
			c.Broken("leave: %v", err)
		}
		h.KillAgent()
		for range 40 {
			c.Calm(3 * time.Second)
			err := c.Operate("/v1/hosts/"+string(h.ID)+"/confirm-dead", client.Act{By: "op", Reason: "a mistake"})
			if err == nil || !strings.Contains(err.Error(), "--force") {
				c.Broken("confirmation of a host that runs: %v", err)
			}
		}
		vmHeld(c, h.N(), "was shut down")
		h.StartAgent()
		c.Until("the end of the hold", time.Minute, func() bool {
			return get[client.VMDetail](c, fmt.Sprint("/v1/vms/vm", h.N())).Hold.Reason == ""
		})
	}})
}

func TestRestartAfterShutdown(t *testing.T) {
	for name, script := range map[string]func(*sim.Cluster, *sim.Host){
		"a new master keeps the deadline": func(c *sim.Cluster, h *sim.Host) {
			down := c.Now()
			c.Calm(time.Minute)
			h.PowerOff(true) // It is unplugged, so only the ledger has the proof.
			replaceMaster(c)
			c.Calm(down + 3*time.Minute - time.Second - c.Now())
			c.Recovered(15*time.Second, h.N())
		},
		"the host returns in time": func(c *sim.Cluster, h *sim.Host) {
			c.Calm(2 * time.Minute)
			h.PowerOn()
			c.Recovered(30*time.Second, h.N())
			c.Calm(2 * time.Minute)
			if at := c.World.RunsOn(sim.VMID(h.N())); !slices.Equal(at, []haven.HostID{h.ID}) {
				c.Broken("the VM of %s runs on %v", h.ID, at)
			}
		},
		"disarmed": func(c *sim.Cluster, h *sim.Host) {
			operate(c, "/v1/disarm")
			c.Calm(4 * time.Minute)
			operate(c, "/v1/arm")
			c.Recovered(15*time.Second, h.N())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Config: configured("{shutdown: {restart_after: 3m}}"), Script: func(c *sim.Cluster) {
				h := c.Follower()
				h.ShutDown()
				script(c, h)
				commands(c, 0)
			}})
		})
	}
}

func TestVMsOfAShutDownHostRestartWithoutASetting(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Script: func(c *sim.Cluster) {
		h := c.Follower()
		h.ShutDown()
		c.Calm(10*time.Minute - 5*time.Second)
		c.Recovered(30*time.Second, h.N())
		commands(c, 0)
	}})
}

// With three hypervisors, two in trouble reach the mass-failure limit (P6). One that was shut down
// is not in trouble, but one that lost its power is. The witnesses keep the quorum.
func TestMassFailureIgnoresAShutDownHost(t *testing.T) {
	for _, clean := range []bool{true, false} {
		t.Run(fmt.Sprint("shut down ", clean), func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Seed: 1, Hosts: 3, Witnesses: 2, VMs: 3, Script: func(c *sim.Cluster) {
				first, second := c.At(2), c.At(3)
				if clean {
					first.ShutDown()
				} else {
					first.PowerOff(false)
				}
				c.Sleep(30 * time.Second)
				second.Freeze(true)
				c.Sleep(time.Minute)
				if fenced := c.Count(sim.BMCOff) > 0; fenced != clean {
					c.Broken("the hung host was powered off: %t", fenced)
				}
			}})
		})
	}
}
