package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// withDefaults runs a script with the default timers, and one VM on each host.
func withDefaults(t *testing.T, s sim.Scenario, script func(c *sim.Cluster)) {
	t.Helper()
	t.Parallel()
	more := s.Config
	s.Seed, s.VMs, s.PlainHelpers, s.Unsettled = 1, max(3, s.Hosts), true, true
	s.Config = func(yaml string) string {
		if more != nil {
			yaml = more(yaml)
		}
		return strings.NewReplacer("start_up_grace: "+sim.Grace.String(), "", "  check_interval: 20s\n", "").Replace(yaml)
	}
	s.Script = func(c *sim.Cluster) {
		c.Until("all voters", time.Minute, func() bool { return len(c.Voters()) == len(c.Hosts()) })
		untilUp(c, len(c.Hosts()))
		script(c)
	}
	run(t, s)
}

// untilUp waits until n hosts are healthy and run their VMs, and nothing holds the cluster.
func untilUp(c *sim.Cluster, n int) {
	c.Until("a healthy status", 30*time.Second, func() bool {
		m := c.Master()
		if m == nil {
			return false
		}
		st, err := c.Status(m)
		return err == nil && !st.Stale && st.HostsUp == n && st.VMsUp >= n && len(st.Holds) == 0
	})
}

// timerLeft returns the time left of a timer in the status.
func timerLeft(c *sim.Cluster, kind recovery.TimerKind) time.Duration {
	all := get[client.Status](c, "/v1/status").Timers
	for _, timer := range all {
		if timer.Kind == string(kind) {
			return time.Until(timer.Until)
		}
	}
	c.Broken("the status has no timer %s: %+v", kind, all)
	return 0
}

// movesWithin waits until a host's own VM runs on another host.
func movesWithin(c *sim.Cluster, h *sim.Host, limit time.Duration) {
	c.Until("the VM of "+string(h.ID)+" on another host", limit, func() bool {
		on := c.World.RunsOn(sim.VMID(h.N()))
		return len(on) == 1 && on[0] != h.ID
	})
}

func upgradeAgent(c *sim.Cluster, h *sim.Host) {
	h.StopAgent()
	c.Sleep(time.Second)
	h.StartAgent()
}

func rebootHost(c *sim.Cluster, h *sim.Host) {
	h.ShutDown()
	c.Sleep(20 * time.Second)
	h.PowerOn()
}

// roll restarts the hosts that are up in turn, the master last.
func roll(c *sim.Cluster, restart func(*sim.Cluster, *sim.Host)) {
	m := c.Master()
	hosts := append(slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return h == m || !h.Up() }), m)
	for _, h := range hosts {
		restart(c, h)
		c.Sleep(2 * time.Second)
		untilUp(c, len(hosts))
	}
}

// The same limits apply with and without the restarts before the failure.
func TestFailureAfterRollingRestart(t *testing.T) {
	for name, restart := range map[string]func(*sim.Cluster, *sim.Host){"nothing": nil, "upgrade": upgradeAgent, "reboot": rebootHost} {
		for failure, limit := range map[string]time.Duration{"power cut": 4 * time.Second, "the master's power cut": 7 * time.Second, "hang": 12 * time.Second} {
			t.Run(name+", "+failure, func(t *testing.T) {
				withDefaults(t, sim.Scenario{}, func(c *sim.Cluster) {
					if restart != nil {
						roll(c, restart)
					}
					h, began := c.Follower(), c.Now()
					if failure == "the master's power cut" {
						h = c.Master()
					}
					if failure == "hang" {
						h.Freeze(true)
					} else {
						h.PowerOff(false)
					}
					movesWithin(c, h, limit)
					t.Log("recovered after", c.Now()-began)
				})
			})
		}
	}
}

// The restarted agents never see the dark host, so only the others can tell them that the cluster runs.
func TestRollingRebootBesideDarkHost(t *testing.T) {
	withDefaults(t, sim.Scenario{Hosts: 5}, func(c *sim.Cluster) {
		dark := c.Follower()
		dark.PowerOff(true)
		c.Sleep(30 * time.Second)
		roll(c, rebootHost)
		verdict(c, dark, 20*time.Second, haven.VerdictFailed)
	})
}

// coldStart cuts all mains power, and boots the first two hosts. It returns the third.
func coldStart(c *sim.Cluster) *sim.Host {
	c.Sleep(5 * time.Second)
	for _, h := range c.Hosts() {
		h.PowerOff(true)
	}
	c.Sleep(20 * time.Second)
	c.At(1).PowerOn()
	c.At(2).PowerOn()
	return c.At(3)
}

// TestColdStartGrace guards P6: the grace prevents a power-off, and delays no proof.
func TestColdStartGrace(t *testing.T) {
	t.Run("the BMC reports off", func(t *testing.T) {
		withDefaults(t, sim.Scenario{}, func(c *sim.Cluster) {
			h := coldStart(c)
			sim.Light(h.BMC)
			movesWithin(c, h, 25*time.Second)
			commands(c, 0)
		})
	})
	t.Run("the watchdog has fired", func(t *testing.T) {
		withDefaults(t, sim.Scenario{Watchdogs: true, FastWatchdogs: true}, func(c *sim.Cluster) {
			h := coldStart(c)
			movesWithin(c, h, 45*time.Second)
			byTime(c, h)
		})
	})
	t.Run("still booting", func(t *testing.T) {
		withDefaults(t, sim.Scenario{}, func(c *sim.Cluster) {
			h := coldStart(c)
			h.KillAgent()
			h.PowerOn()
			h.Freeze(true)
			c.Sleep(time.Minute)
			c.Calm(timerLeft(c, recovery.TimerGrace) + 20*time.Second)
			if left := timerLeft(c, recovery.TimerBoot); left < 12*time.Minute {
				c.Broken("the host has only %s left to boot", left)
			}
			commands(c, 0)
		})
	})
}

func TestMainsLostAfterStall(t *testing.T) {
	withDefaults(t, sim.Scenario{Watchdogs: true, FastWatchdogs: true}, func(c *sim.Cluster) {
		h := c.Follower()
		h.Freeze(true)
		c.Sleep(6 * time.Second)
		h.Freeze(false)
		c.Calm(15 * time.Second)
		h.PowerOff(true)
		c.Calm(15 * time.Second)
		timerLeft(c, recovery.TimerWatchdog)
		movesWithin(c, h, 9*time.Second)
		byTime(c, h)
	})
}

func TestQuarantinedHostComesLast(t *testing.T) {
	for name, full := range map[string]bool{"the stable host has room": false, "the stable host is full": true} {
		t.Run(name, func(t *testing.T) {
			withDefaults(t, sim.Scenario{}, func(c *sim.Cluster) {
				want := c.Master()
				unstable, victim := c.At(want.N()%3+1), c.At((want.N()+1)%3+1)
				want.Machine.Memory(4096)
				if full {
					want.Machine.Memory(1024)
					want = unstable
				}
				for range 4 {
					c.Isolate(unstable, true)
					c.Sleep(3 * time.Second)
					c.Isolate(unstable, false)
					c.Sleep(10 * time.Second)
				}
				if get[client.Host](c, "/v1/hosts/"+string(unstable.ID)).Quarantine == "" {
					c.Broken("%s is not quarantined", unstable.ID)
				}
				victim.PowerOff(false)
				movesWithin(c, victim, 10*time.Second)
				if on := c.World.RunsOn(sim.VMID(victim.N())); !slices.Contains(on, want.ID) {
					c.Broken("the VM runs on %v, want %s", on, want.ID)
				}
			})
		})
	}
}

func TestRebootWithoutAgent(t *testing.T) {
	for name, off := range map[string]time.Duration{"never seen off": 0, "proved off": 20 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withDefaults(t, sim.Scenario{}, func(c *sim.Cluster) {
				h, other := c.Follower(), c.Master().N()
				h.ShutDown()
				h.KillAgent()
				c.Sleep(off)
				h.PowerOn()
				c.Calm(15 * time.Second)
				c.Crash(other)
				c.Recovered(10*time.Second, other)
				left := timerLeft(c, recovery.TimerAgentStart)
				if left > time.Minute {
					c.Broken("the VMs wait another %s", left)
				}
				if get[client.Status](c, "/v1/status").Readiness.State != client.ReadinessNotReady {
					c.Broken("the host without an agent counts as a voter")
				}
				c.Calm(left - time.Second)
				movesWithin(c, h, 5*time.Second)
			})
		})
	}
}

func TestFencingResumesWhenTheBMCReturns(t *testing.T) {
	withDefaults(t, sim.Scenario{}, func(c *sim.Cluster) {
		h := c.Follower()
		sim.Kill(h.BMC)
		c.Sleep(2 * time.Minute) // Fencing would wait for a host that fell silent together with its BMC.
		h.Freeze(true)
		for began := c.Now(); c.Now()-began < 10*time.Minute; c.Sleep(2 * time.Second) {
			if all := get[client.Status](c, "/v1/status").Timers; len(all) > 0 && time.Until(all[0].Until) > 35*time.Second {
				break
			}
		}
		left := timerLeft(c, recovery.TimerFenceRetry)
		sim.Revive(h.BMC)
		movesWithin(c, h, left-10*time.Second)
	})
}

// TestShutdownThatDoesNotEnd guards P4: only a host without its helper and without writing VMs is
// fenced, only after the delay, and only if that is configured.
func TestShutdownThatDoesNotEnd(t *testing.T) {
	hang := func(_ *sim.Cluster, h *sim.Host) { h.StallShutdown(false); h.Freeze(true) }
	for name, tt := range map[string]struct {
		fault    func(*sim.Cluster, *sim.Host)
		fence    string
		recovers bool
		offs     int
	}{
		"stays off":               {func(_ *sim.Cluster, h *sim.Host) { h.ShutDown() }, "true", true, 0},
		"the kernel hangs":        {hang, "true", true, 1},
		"the kernel answers":      {func(c *sim.Cluster, h *sim.Host) { h.StallShutdown(false); c.Crash(h.N()) }, "true", true, 1},
		"the helper lists no VM":  {func(c *sim.Cluster, h *sim.Host) { h.StallShutdown(true); c.Crash(h.N()) }, "true", true, 0},
		"the helper lists its VM": {func(c *sim.Cluster, h *sim.Host) { h.StallShutdown(true); c.BlindDisks(true) }, "true", false, 0},
		"its VM writes":           {func(_ *sim.Cluster, h *sim.Host) { h.StallShutdown(false) }, "true", false, 0},
		"an older cluster":        {hang, "false", false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withDefaults(t, sim.Scenario{Config: configured("{shutdown: {restart_after: 1m, fence: " + tt.fence + "}}")}, func(c *sim.Cluster) {
				h := c.Follower()
				tt.fault(c, h)
				c.Calm(30 * time.Second)
				c.Calm(timerLeft(c, recovery.TimerShutdown) - time.Second)
				if tt.recovers {
					movesWithin(c, h, 20*time.Second)
				} else {
					c.Calm(30 * time.Second)
				}
				commands(c, tt.offs)
			})
		})
	}
}
