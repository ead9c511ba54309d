package sim_test

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// untilHealthy waits for a status that passes the check, and returns its readiness.
func untilHealthy(c *sim.Cluster) (r client.Readiness) {
	c.Until("a healthy status", 3*time.Minute, func() bool {
		st, err := c.Status(c.At(1))
		if err != nil || !st.Healthy {
			return false
		}
		r = *st.Readiness
		return true
	})
	return r
}

// untilBlocked waits until the status fails the check and lists a cause as blocking.
func untilBlocked(c *sim.Cluster, cause client.Cause) (r client.Readiness) {
	var st client.Status
	if !c.Until("the cause "+string(cause), 3*time.Minute, func() bool {
		var err error
		if c.Master() == nil {
			return false
		}
		if st, err = c.Status(c.Master()); err != nil {
			return false
		}
		r = *st.Readiness
		return slices.ContainsFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == cause && p.Level == client.LevelBlocking })
	}) || st.Healthy || r.State != client.ReadinessNotReady {
		c.Broken("healthy is %v with %+v", st.Healthy, r)
	}
	return r
}

func forecastOf(r client.Readiness, h *sim.Host) client.HostReadiness {
	if i := slices.IndexFunc(r.Hosts, func(x client.HostReadiness) bool { return x.Host == h.ID }); i >= 0 {
		return r.Hosts[i]
	}
	return client.HostReadiness{}
}

func replaced(old, with string) func(string) string {
	return func(yaml string) string { return strings.Replace(yaml, old, with, 1) }
}

// withConfig gives agents that start while on is set a changed configuration.
func withConfig(on *atomic.Bool, change func(*config.Config)) func(*sim.Host, *agent.Deps) {
	return func(_ *sim.Host, d *agent.Deps) {
		if on.Load() {
			cfg := *d.Config
			cfg.Hosts = maps.Clone(cfg.Hosts)
			change(&cfg)
			d.Config = &cfg
		}
	}
}

func restartAgent(c *sim.Cluster, h *sim.Host) {
	h.KillAgent()
	h.StartAgent()
	c.Sleep(15 * time.Second)
}

// What readiness says about a host is what happens when that host then fails.
func TestReadinessIsKept(t *testing.T) {
	hang := func(h *sim.Host) { h.Freeze(true) }
	blackout := func(h *sim.Host) { h.PowerOff(true) }
	deadBMC := func(_ *sim.Cluster, h *sim.Host) { sim.Kill(h.BMC) }
	actionNone := replaced("action: off", "action: none")
	tests := []struct {
		name      string
		scenario  sim.Scenario
		fault     func(*sim.Cluster, *sim.Host)
		powerLoss bool
		want      client.Cause // empty: the VM is restarted
	}{
		{name: "hang"},
		{name: "power loss", powerLoss: true, want: client.CausePowerLoss},
		{name: "power loss with a watchdog", scenario: sim.Scenario{Watchdogs: true}, powerLoss: true},
		{name: "hang with a dead BMC", fault: deadBMC, want: client.CauseFenceDevice},
		{name: "hang with a dead BMC and a watchdog", scenario: sim.Scenario{Watchdogs: true}, fault: deadBMC},
		{name: "power loss with outlets", scenario: sim.Scenario{Supplies: 2}, powerLoss: true},
		{name: "hang with action none", scenario: sim.Scenario{Config: actionNone}, want: client.CauseFencingOff},
		{name: "hang with action none and a watchdog", scenario: sim.Scenario{Config: actionNone, Watchdogs: true}},
		{name: "hang without room", want: client.CauseNoCapacity, fault: func(c *sim.Cluster, _ *sim.Host) {
			for _, h := range c.Hosts() {
				h.Machine.Memory(1024)
			}
		}},
		{name: "hang in maintenance", want: client.CauseMaintenance, fault: func(c *sim.Cluster, h *sim.Host) {
			if err := c.Operate("/v1/hosts/"+string(h.ID)+"/maintenance", client.Act{By: "test", Reason: "test"}); err != nil {
				c.Broken("maintenance: %v", err)
			}
		}},
		{name: "hang while libvirt hangs elsewhere", want: client.CauseLibvirtDown, fault: func(c *sim.Cluster, _ *sim.Host) { c.Master().HangLibvirt(true) }},
		{name: "hang without stores", want: client.CauseNoStore, fault: func(c *sim.Cluster, _ *sim.Host) { c.AllStores(sim.StoreFails) }},
		{name: "hang of one of two hosts", scenario: sim.Scenario{Hosts: 2}},
		{name: "hang of one of two hosts without a store", scenario: sim.Scenario{Hosts: 2, NoHeartbeats: true}, want: client.CauseQuorum},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := tt.scenario
			s.Seed, s.VMs, s.Unsettled = 1, cmp.Or(s.Hosts, 3), true
			s.Script = func(c *sim.Cluster) {
				victim := c.Follower()
				if tt.want == client.CauseQuorum {
					victim = c.Master()
				}
				if tt.fault != nil {
					tt.fault(c, victim)
				}
				c.Sleep(45 * time.Second) // Each device is tested meanwhile.
				st, err := c.Status(c.Master())
				if err != nil {
					c.Broken("no status: %v", err)
					return
				}
				said, fail := forecastOf(*st.Readiness, victim).Hang, hang
				if tt.powerLoss {
					said, fail = forecastOf(*st.Readiness, victim).PowerLoss, blackout
				}
				if said.Recovers != haven.TriOf(tt.want == "") || tt.want != "" && !slices.Contains(said.Causes, tt.want) || st.Healthy != (tt.want == "" || tt.powerLoss) {
					c.Broken("want the cause %q, got %+v in %+v; healthy is %v", tt.want, said, *st.Readiness, st.Healthy)
				}
				vm := sim.VMID(victim.N())
				starts := c.World.Starts(vm)
				fail(victim)
				c.Sleep(90 * time.Second)
				restarted := c.World.Starts(vm) > starts
				if restarted != (said.Recovers == haven.Yes) {
					c.Broken("readiness said %+v, and restarted is %v", said, restarted)
				}
			}
			run(t, s)
		})
	}
}

func TestReadinessWithDifferentConfigurations(t *testing.T) {
	var changed atomic.Bool
	run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: withConfig(&changed, func(c *config.Config) { c.Fencing.Limit.Count++ }), Script: func(c *sim.Cluster) {
		untilHealthy(c)
		h := c.Follower()
		changed.Store(true)
		restartAgent(c, h)
		if r := untilBlocked(c, client.CauseConfigDiffers); !strings.Contains(r.Summary, string(h.ID)+": the configuration differs") {
			c.Broken("the summary is %q", r.Summary)
		}
		changed.Store(false)
		restartAgent(c, h)
		untilHealthy(c)
	}})
}

// A host that was deleted from the files only blocks every restart. The fix that is shown works.
func TestReadinessWithHostInLedgerOnly(t *testing.T) {
	var changed atomic.Bool
	const gone = "kvm-4"
	run(t, sim.Scenario{Seed: 1, Hosts: 4, VMs: 3, Unsettled: true, Wrap: withConfig(&changed, func(c *config.Config) { delete(c.Hosts, gone) }), Script: func(c *sim.Cluster) {
		untilHealthy(c)
		changed.Store(true)
		c.Host(gone).KillAgent()
		for _, h := range c.Hosts()[:3] {
			restartAgent(c, h)
		}
		c.Host(gone).PowerOff(true)
		if r := untilBlocked(c, client.CauseHostNotConfigured); !strings.Contains(r.Summary, gone+": in the ledger but not in the configuration") {
			c.Broken("the summary is %q", r.Summary)
		}
		c.Sleep(time.Minute)
		for _, path := range []string{"/v1/hosts/" + gone + "/confirm-dead", "/v1/hosts/" + gone + "/remove"} {
			if err := c.Operate(path, client.Act{By: "test", Reason: "scrapped"}); err != nil {
				c.Broken("%s: %v", path, err)
			}
		}
		untilHealthy(c)
	}})
}

func TestReadinessWithFullDisk(t *testing.T) {
	var disks [3]smallDisk
	run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: func(h *sim.Host, d *agent.Deps) { d.Room = disks[h.N()-1].room }, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		disk := &disks[c.Master().N()-1]
		disk.full.Store(true)
		untilBlocked(c, client.CauseDataDiskFull)
		disk.full.Store(false)
		untilHealthy(c)
	}})
}

func TestReadinessWithExpiredCertificates(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 1, Certificates: time.Minute, Unsettled: true, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		untilBlocked(c, client.CauseCertificateExpired)
	}})
}

func TestReadinessWithPowerDownsUsedUp(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Config: replaced("action: off", "action: reboot\n  limit: {count: 1, window: 1h}"), Script: func(c *sim.Cluster) {
		untilHealthy(c)
		c.Follower().Freeze(true)
		untilBlocked(c, client.CausePowerDownLimit)
	}})
}

// readinessMail collects the notifications about readiness of all agents.
type readinessMail struct {
	notices.Notifier
	mu    sync.Mutex
	kinds []string
}

func (*readinessMail) Run(context.Context) {}

func (m *readinessMail) Notify(e notify.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.Kind == notify.KindNotReady || e.Kind == notify.KindReady {
		m.kinds = append(m.kinds, e.Kind)
	}
}

func (m *readinessMail) want(c *sim.Cluster, when string, kinds ...string) {
	c.Sleep(2 * time.Minute)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Equal(m.kinds, kinds) {
		c.Broken("%s: notified %v, want %v", when, m.kinds, kinds)
	}
	m.kinds = nil
}

func TestReadinessNotifications(t *testing.T) {
	var mail readinessMail
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Wrap: func(_ *sim.Host, d *agent.Deps) { d.Notifier = &mail }, Script: func(c *sim.Cluster) {
		mail.want(c, "after the start")
		c.Master().PowerOff(false)
		mail.want(c, "after the failover of the master")
		sim.Kill(c.Master().BMC)
		mail.want(c, "with a dead BMC", notify.KindNotReady)
		c.HealAll()
		mail.want(c, "after its repair", notify.KindReady)
	}})
}
