package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func withGuestNetwork(s *sim.Scenario, keys string) {
	if s.GuestNetwork = true; keys != "" {
		configure(s, replaced("\nhosts:", "\nresponse: {network_lost: {"+keys+"}}\nhosts:"))
	}
}

// onGuestNetwork plays a script on three hosts with one VM each. keys are those of response.network_lost.
func onGuestNetwork(t *testing.T, keys string, script func(*sim.Cluster)) {
	t.Helper()
	t.Parallel()
	s := sim.Scenario{Seed: 1, VMs: 3, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) { untilHealthy(c); script(c) }}
	withGuestNetwork(&s, keys)
	run(t, s)
}

// expectMigrations checks how many migrations were begun, and that no VM was restarted and no host fenced.
func expectMigrations(c *sim.Cluster, want int) {
	got := 0
	c.Ledger(func(s *ledger.State) {
		for _, vm := range s.VMs {
			if vm.Migration != nil {
				got += vm.Migration.N
			}
		}
	})
	if got != want {
		c.Broken("%d migrations, want %d", got, want)
	}
	once(c, 1, 1, 2, 3)
	commands(c, 0)
}

func hasUplink(c *sim.Cluster, vm haven.VMID) bool {
	return !slices.ContainsFunc(c.World.RunsOn(vm), func(id haven.HostID) bool { return c.Host(id) != nil && c.Host(id).UplinkFault() != "" })
}

func TestLostUplinkIsReported(t *testing.T) {
	onGuestNetwork(t, "", func(c *sim.Cluster) {
		c.BreakUplink(c.At(1), sim.NoCarrier)
		st, _ := untilListed(c, 5*time.Second, client.CauseVMNetwork, client.LevelBlocking)
		if st.Healthy || !strings.Contains(st.Sentence, "bridge br0 is down (eth1 has no carrier), which cuts off vm1") || st.Summaries[0].Severity != client.SeverityCritical {
			c.Broken("status: %s %+v", st.Sentence, st.Summaries)
		}
		if err := c.Operate("/v1/vms/vm2/migrate", client.Act{By: "maria", To: c.At(1).ID}); err == nil || !strings.Contains(err.Error(), "br0 is down") {
			c.Broken("a migration to the host without an uplink: %v", err)
		}
		if h := get[client.Host](c, "/v1/hosts/"+string(c.At(1).ID)); h.Summary.Severity != client.SeverityWarning {
			c.Broken("summary of the host: %+v", h.Summary)
		}
		c.Calm(70 * time.Second)
		expectMigrations(c, 0)
		c.BreakUplink(c.At(2), sim.NoCarrier)
		if _, p := untilListed(c, 10*time.Second, client.CauseNoNetworkTarget, client.LevelBlocking); !strings.Contains(p.Detail, "vm3") {
			c.Broken("problem: %+v", p)
		}
		if vm := get[client.FailurePlan](c, "/v1/plan?fail="+string(c.At(3).ID)).VMs[0]; vm.Recovers != haven.Yes || vm.NoNetwork == "" {
			c.Broken("plan: %+v", vm)
		}
		c.At(3).PowerOff(false)
		c.Recovered(30*time.Second, 3) // A host without the network is better than none.
	})
}

func TestVMsOnAnIsolatedBridgeStayTogetherAsAdvised(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { s.GuestNetwork, s.IsolatedBridge = true, true }, func(d *desk) {
		untilHealthy(d.Cluster)
		d.expect("haven status --check", 0, "!share bridge") // Each host has one VM.
		d.UserStart(d.h, 4)
		untilListed(d.Cluster, time.Minute, client.CauseNetworkLocal, client.LevelWarning)
		untilHealthy(d.Cluster)
		d.expect("haven status --check", 0, "{vm}, vm4 share bridge br0, which does not reach other hosts")
		d.expect("haven status", 0, "haven vm set vm4 groups=net-{host}/keep-together/strict")
		d.expect("haven vm set {vm} groups=net-{host}/keep-together/strict", 0)
		d.expect("haven vm set vm4 groups=net-{host}/keep-together/strict", 0)
		d.Sleep(10 * time.Second)
		d.expect("haven status --check", 0, "!share bridge")
		d.h.PowerOff(false)
		d.Recovered(time.Minute, d.h.N(), 4)
		if a, b := d.World.RunsOn(d.vm()), d.World.RunsOn(sim.VMID(4)); !slices.Equal(a, b) {
			d.Broken("the VMs restarted on %v and %v", a, b)
		}
	})
}

// The master dies, so its successor must know of the fault before its first start.
func TestFailoverAvoidsLostUplink(t *testing.T) {
	for fault, keys := range map[sim.UplinkFault]string{sim.NoCarrier: "", sim.DropsFrames: "probe: true"} {
		t.Run(string(fault), func(t *testing.T) {
			onGuestNetwork(t, keys, func(c *sim.Cluster) {
				victim, bad := c.Master(), c.Follower()
				setPolicy(c, victim.N(), haven.Policy{PreferredHosts: []haven.HostID{bad.ID}})
				c.BreakUplink(bad, fault)
				untilListed(c, 30*time.Second, client.CauseVMNetwork, client.LevelBlocking)
				c.Sleep(5 * time.Second)
				if vm := get[client.FailurePlan](c, "/v1/plan?fail="+string(victim.ID)).VMs[0]; vm.To == bad.ID || vm.To == "" {
					c.Broken("plan: %+v", vm)
				}
				victim.PowerOff(false)
				if c.Recovered(30*time.Second, victim.N()); !hasUplink(c, sim.VMID(victim.N())) {
					c.Broken("the VM restarted on the host whose uplink %s", fault)
				}
			})
		})
	}
}

func TestLostUplinkMovesVM(t *testing.T) {
	onGuestNetwork(t, "probe: true", func(c *sim.Cluster) {
		setPolicy(c, 1, haven.Policy{NetworkLost: haven.NetworkLostMigrate})
		c.Calm(time.Minute)
		c.BreakUplink(c.At(1), sim.SendsNothing)
		c.Calm(30 * time.Second)
		expectMigrations(c, 0)
		c.Until("the move", 30*time.Second, func() bool { return hasUplink(c, sim.VMID(1)) })
		untilListed(c, 10*time.Second, client.CauseNetworkDown, client.LevelWarning)
		untilHealthy(c)
		expectMigrations(c, 1)
	})
}

func TestNoMoveWhenMostLoseUplink(t *testing.T) {
	onGuestNetwork(t, "action: migrate", func(c *sim.Cluster) {
		c.BreakUplink(c.At(1), sim.NoCarrier)
		c.BreakUplink(c.At(2), sim.NoCarrier)
		c.Calm(80 * time.Second)
		expectMigrations(c, 0)
		if vm := get[client.VMDetail](c, "/v1/vms/vm1"); !strings.Contains(vm.Summary.Affected, "most hosts") {
			c.Broken("summary: %+v", vm.Summary)
		}
	})
}

// The links of the VM's two hosts fail in turn, and the master that saw the first failure is gone.
func TestFlappingUplinkMovesOnce(t *testing.T) {
	onGuestNetwork(t, "delay: 10s", func(c *sim.Cluster) {
		setPolicy(c, 1, haven.Policy{NetworkLost: haven.NetworkLostMigrate, AllowedHosts: []haven.HostID{c.At(1).ID, c.At(2).ID}})
		flap := func(h *sim.Host) {
			for range 4 {
				c.BreakUplink(h, sim.NoCarrier)
				c.Sleep(20 * time.Second)
				c.BreakUplink(h, "")
				c.Sleep(5 * time.Second)
			}
			expectMigrations(c, 1)
		}
		flap(c.At(1))
		replaceMaster(c)
		flap(c.At(2))
	})
}

// checkNetworks fails if a VM restarted without its network although the plan did not say so.
func (tr trial) checkNetworks(promises []promise, o outcome, results *scoreboard) {
	if o.latent != "" || tr.c.Unreliable() || !slices.ContainsFunc(tr.c.Hosts(), func(h *sim.Host) bool { return h.UplinkFault() != "" }) {
		return
	}
	for _, p := range promises {
		if !p.reachable {
			continue
		}
		connected := false
		tr.c.Ledger(func(s *ledger.State) {
			connected = s.VMs[p.vms[0]] != nil && len(s.VMs[p.vms[0]].Facts.Needs.Networks) > 0
		})
		for _, id := range tr.c.World.RunsOn(p.vms[0]) {
			switch h := tr.c.Host(id); {
			case !connected || h == nil || h == tr.victim:
			case h.UplinkFault() != "":
				tr.c.Broken("%s restarted on %s without its network, and the plan said: %s", p.vms[0], id, p.why)
			default:
				results.add("plan avoided a lost uplink: right")
			}
		}
	}
}
