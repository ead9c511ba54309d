package sim_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// onServers runs a script on hosts with the settings of 'haven init', and checks P12.
func onServers(t *testing.T, hosts int, hw sim.Hardware, script func(*desk)) {
	t.Helper()
	whenReady(t, installed(hosts, setup.Plan{}), func(d *desk) {
		for _, h := range d.Hosts() {
			h.SetHardware(hw)
		}
		d.CompareWithPlainLibvirt()
		script(d)
	})
}

func slowServer() sim.Hardware { return sim.Hardware{BMCBoot: 30 * time.Second, POST: 2 * time.Minute} }

// untilRejoined waits until a host's present boot has registered, and all hosts and VMs are up.
func (d *desk) untilRejoined(h *sim.Host) {
	d.Until("the return of "+string(h.ID), 7*time.Minute, func() (back bool) {
		d.Ledger(func(s *ledger.State) { back = s.Hosts[h.ID].Boot == h.Boot() && !s.Hosts[h.ID].HasProof() })
		return back
	})
	untilUp(d.Cluster, len(d.Hosts()))
}

// expectPowerCommands checks how often hosts were switched off and on through their BMCs.
func (d *desk) expectPowerCommands(off, on int) {
	if gotOff, gotOn := d.Count(sim.SwitchedOff), d.Count(sim.BMCOn); gotOff != off || gotOn != on {
		d.Broken("%d power-offs and %d power-ons, want %d and %d", gotOff, gotOn, off, on)
	}
}

// restartMaster kills the master's agent, and starts it again.
func (d *desk) restartMaster() {
	m := d.Master()
	m.KillAgent()
	d.After(2*time.Second, m.StartAgent)
}

func TestRepluggedHostRejoins(t *testing.T) {
	for _, unplugged := range []time.Duration{10 * time.Second, 2 * time.Minute} {
		t.Run(unplugged.String(), func(t *testing.T) {
			onServers(t, 3, slowServer(), func(d *desk) {
				d.h.PowerOff(true)
				d.Sleep(unplugged)
				d.h.RestoreMains()
				d.Calm(time.Minute)
				d.expect("haven status", cli.ExitOK, "{host} and its BMC stopped responding", "stops waiting for {host}", "!fence confirm")
				d.Recovered(time.Minute, d.h.N())
				d.Sleep(15 * time.Second)
				d.expect("haven status", cli.ExitOK, "{host} and its BMC stopped responding", "Haven has powered {host} on again", "!haven fence on")
				d.untilRejoined(d.h)
				d.expectPowerCommands(1, 1)
			})
		})
	}
}

func TestHostRejoinsAfterPanic(t *testing.T) {
	for _, masterDies := range []bool{false, true} {
		t.Run(fmt.Sprint("the master dies at the power-off: ", masterDies), func(t *testing.T) {
			onServers(t, 3, sim.Hardware{POST: time.Minute}, func(d *desk) {
				d.h.Panic()
				d.Until("the power-off", 12*time.Second, func() bool { return d.Count(sim.BMCOff) > 0 })
				if masterDies {
					d.restartMaster()
				}
				d.untilRejoined(d.h)
				d.expectPowerCommands(1, 1)
			})
		})
	}
}

// P12: the operator follows advice that is a few seconds old.
func TestConfirmationDuringAPowerOffDoesNotKeepTheHostOff(t *testing.T) {
	for _, force := range []bool{false, true} {
		t.Run(fmt.Sprint("force: ", force), func(t *testing.T) {
			onServers(t, 3, sim.Hardware{POST: time.Minute}, func(d *desk) {
				d.h.Panic()
				d.Until("the power-off", 12*time.Second, func() bool { return d.Count(sim.BMCOff) > 0 })
				if err := d.Operate("/v1/hosts/"+string(d.h.ID)+"/confirm-dead", client.Act{By: "maria", Force: force}); err != nil {
					d.Broken("the confirmation was refused: %v", err)
				}
				d.untilRejoined(d.h)
				d.expectPowerCommands(1, 1)
			})
		})
	}
}

// The master loses its quorum just as it decides on a power-on. The entry commits only when the host itself
// has booted and restored the quorum, and must then have no effect.
func TestPowerOnThatCommitsAfterTheBootSendsNothing(t *testing.T) {
	onServers(t, 3, sim.Hardware{POST: time.Minute}, func(d *desk) {
		third := d.Hosts()[slices.IndexFunc(d.Hosts(), func(h *sim.Host) bool { return h != d.h && h != d.Master() })]
		var begun, late atomic.Bool
		d.On(func(e sim.Event) {
			switch e.Command.(type) {
			case ledger.ProveDead:
				d.After(4500*time.Millisecond, third.KillAgent) // The power-on is due 5 s after the proof.
			case ledger.BeginOn:
				begun.Store(true)
				late.Store(d.h.Up())
			}
		})
		d.h.Panic()
		d.Sleep(time.Minute)
		d.h.PowerOn()
		d.Until("the commit of the power-on", 2*time.Minute, begun.Load)
		if !late.Load() {
			d.Broken("the power-on committed before the host's agent started")
		}
		third.StartAgent()
		d.untilRejoined(d.h)
		d.expectPowerCommands(1, 0)
	})
}

func TestHostWhoseBMCReturnsFirstIsNotTouched(t *testing.T) {
	for name, tt := range map[string]struct {
		outage, lead time.Duration
		newMaster    bool
	}{
		"5 s earlier":        {time.Minute, 5 * time.Second, false},
		"30 s earlier":       {time.Minute, 30 * time.Second, false},
		"after a short gap":  {12 * time.Second, 30 * time.Second, false},
		"under a new master": {time.Minute, 50 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			hosts := 3
			if tt.newMaster {
				hosts = 5 // The quorum must outlast the master, or the wait after that outage would apply.
			}
			onServers(t, hosts, slowServer(), func(d *desk) {
				d.Silence(d.h, true)
				d.BMCPort(d.h, true)
				d.Calm(tt.outage)
				if tt.newMaster {
					d.restartMaster()
				}
				d.BMCPort(d.h, false)
				d.Calm(tt.lead)
				d.Silence(d.h, false)
				d.Calm(time.Minute)
				untilUp(d.Cluster, hosts)
			})
		})
	}
}

func TestWaitAfterTheBMCsReturn(t *testing.T) {
	for name, then := range map[string]func(*desk){
		"it delays no proof": func(d *desk) {
			d.h.PowerOff(false)
			d.Recovered(10*time.Second, d.h.N())
			d.Sleep(10 * time.Second)
			d.expectPowerCommands(0, 0)
		},
		"it is not repeated": func(d *desk) {
			d.BMCPort(d.h, true)
			d.Sleep(time.Minute)
			d.BMCPort(d.h, false)
			d.Recovered(20*time.Second, d.h.N())
		},
	} {
		t.Run(name, func(t *testing.T) {
			onServers(t, 3, slowServer(), func(d *desk) {
				d.h.Freeze(true)
				d.BMCPort(d.h, true)
				d.Sleep(30 * time.Second)
				d.BMCPort(d.h, false)
				d.Calm(20 * time.Second)
				then(d)
			})
		})
	}
}

// A host returns from an outage without its agent, so its incident stays open. Half an hour later it hangs.
func TestOutlivedBMCOutageDelaysNoPowerOff(t *testing.T) {
	onServers(t, 3, slowServer(), func(d *desk) {
		d.Silence(d.h, true)
		d.BMCPort(d.h, true)
		incidentIs(d.Cluster, d.h, "the BMC's outage", func(in *ledger.Incident) bool { return in.BMCLost })
		d.h.KillAgent()
		d.Silence(d.h, false)
		d.Calm(30 * time.Second)
		d.BMCPort(d.h, false)
		d.Calm(30 * time.Minute)
		d.h.Freeze(true)
		d.Recovered(45*time.Second, d.h.N())
	})
}

// expectTimeToBoot cuts the power of the other two hosts for a moment. One of them has a POST of six minutes, and
// must rejoin without a power command.
func expectTimeToBoot(d *desk, survivor *sim.Host) {
	hit := d.allBut(survivor)
	hit[1].SetHardware(sim.Hardware{BMCBoot: 30 * time.Second, POST: 6 * time.Minute})
	for _, h := range hit {
		h.PowerOff(true)
		d.After(2*time.Second, h.RestoreMains)
	}
	d.Sleep(5 * time.Minute)
	if left := timerLeft(d.Cluster, recovery.TimerBoot); left < 10*time.Minute {
		d.Broken("the slow host has only %s left to boot", left)
	}
	d.untilRejoined(hit[1])
	d.expectPowerCommands(0, 0)
}

func TestHostsThatFailedWithTheQuorumGetTimeToBoot(t *testing.T) {
	for _, masterSurvives := range []bool{false, true} {
		t.Run(fmt.Sprint("the master survives: ", masterSurvives), func(t *testing.T) {
			onServers(t, 3, slowServer(), func(d *desk) {
				survivor := d.h
				if masterSurvives {
					survivor = d.Master()
				}
				expectTimeToBoot(d, survivor)
			})
		})
	}
}

// The host hangs in its POST, which Haven cannot tell from a slow boot.
func TestHostWhoseMaintenanceEndsAfterAPowerCutIsFencedAfterItsTimeToBoot(t *testing.T) {
	onServers(t, 3, sim.Hardware{POST: time.Minute}, func(d *desk) {
		d.expect("haven maintenance on {host}", cli.ExitOK)
		d.h.SetHardware(sim.Hardware{POST: time.Hour})
		d.cycleMains(d.Hosts()...)
		d.Sleep(3 * time.Minute)
		for _, h := range d.allBut(d.h) { // The master then has not seen the cluster's start itself.
			h.KillAgent()
			h.StartAgent()
			d.Sleep(time.Minute)
		}
		d.expect("haven maintenance off {host}", cli.ExitOK)
		d.Sleep(10 * time.Minute)
		d.expectPowerCommands(0, 0)
		if left := timerLeft(d.Cluster, recovery.TimerBoot); left > 90*time.Second {
			d.Broken("the host still has %s to boot, 15 minutes after the power returned", left)
		}
		d.Recovered(2*time.Minute, d.h.N())
	})
}

func TestHostThatHasBootedSinceAPowerCutGetsNoSecondTimeToBoot(t *testing.T) {
	onServers(t, 3, sim.Hardware{POST: time.Minute}, func(d *desk) {
		d.cycleMains(d.Hosts()...)
		d.Recovered(3*time.Minute, 1, 2, 3)
		d.Sleep(2 * time.Minute)
		d.at = d.Master() // The operator must not work on the host that hangs.
		h := d.allBut(d.at)[0]
		d.expect("haven maintenance on "+string(h.ID), cli.ExitOK)
		h.Freeze(true)
		d.Sleep(30 * time.Second)
		d.expect("haven maintenance off "+string(h.ID), cli.ExitOK)
		d.Until("the power-off", 30*time.Second, func() bool { return d.Count(sim.BMCOff) > 0 })
	})
}

// With a long heartbeat.stale_after, a heartbeat from before the loss of power is not yet stale when the quorum returns.
func TestHeartbeatFromBeforeTheOutageEndsNoBootWait(t *testing.T) {
	onServers(t, 3, sim.Hardware{BMCBoot: 10 * time.Second, POST: 20 * time.Second}, func(d *desk) {
		mustChange(d.Cluster, client.SettingsAct{Set: map[string]string{"heartbeat.stale_after": "90s", "detection.silence": "100s"}})
		untilSettled(d.Cluster)
		d.Sleep(time.Minute)
		expectTimeToBoot(d, d.Master())
	})
}

func TestHostThatIsFoundOffStaysOff(t *testing.T) {
	for _, newMaster := range []bool{false, true} {
		t.Run(fmt.Sprint("new master: ", newMaster), func(t *testing.T) {
			onServers(t, 3, sim.Hardware{BMCBoot: 30 * time.Second, Restore: sim.AlwaysOff}, func(d *desk) {
				d.h.PowerOff(true)
				d.Sleep(20 * time.Second)
				if newMaster {
					d.restartMaster()
				}
				d.h.RestoreMains()
				d.Recovered(time.Minute, d.h.N())
				d.Sleep(70 * time.Second)
				d.expectPowerCommands(0, 0)
				d.expect("haven status", cli.ExitOK, "{host} lost power", "haven fence on {host}", "!fenced")
			})
		})
	}
}

func TestHostThatKeepsHangingStaysOff(t *testing.T) {
	onServers(t, 3, sim.Hardware{POST: time.Minute}, func(d *desk) {
		d.h.Freeze(true)
		d.Recovered(20*time.Second, d.h.N())
		d.untilRejoined(d.h)
		d.h.Freeze(true)
		d.Sleep(90 * time.Second)
		d.expectPowerCommands(2, 1)
		d.expect("haven status", cli.ExitOK, "{host} stays off", "fenced twice within a day", "haven fence on {host}")
		d.follow("haven fence on {host}", true)
		d.untilRejoined(d.h)

		for _, other := range d.allBut(d.h) {
			if other != d.Master() {
				other.Freeze(true)
				d.Recovered(20*time.Second, other.N())
				d.untilRejoined(other)
				break
			}
		}
		d.expectPowerCommands(3, 3)
	})
}

func TestActionOffLeavesTheHostOff(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{Action: "off"}), func(d *desk) {
		d.h.Freeze(true)
		d.Recovered(20*time.Second, d.h.N())
		d.Sleep(70 * time.Second)
		d.expectPowerCommands(1, 0)
		d.expect("haven status", cli.ExitOK, "was fenced", "haven fence on {host}")
	})
}

func TestPowerOnWaitsForTheLockRelease(t *testing.T) {
	s := sim.Scenario{NFS: true, Leases: sim.NoLease, Config: func(yaml string) string {
		return sim.WithLockRelease(fencingOf("action: reboot")(yaml))
	}}
	withDefaults(t, s, func(c *sim.Cluster) {
		h := c.Follower()
		c.BreakLockRelease(c.Master(), true)
		h.Freeze(true)
		c.Sleep(100 * time.Second)
		if c.Count(sim.BMCOn) > 0 {
			c.Broken("%s is powered on while its lock release is retried", h.ID)
		}
		c.BreakLockRelease(c.Master(), false)
		movesWithin(c, h, time.Minute)
		c.Until("the power-on", 5*time.Second, h.HasPower)
	})
}

func TestHostThatIsUnpluggedAfterAFailedFenceStaysOff(t *testing.T) {
	onServers(t, 3, sim.Hardware{BMCBoot: 30 * time.Second, Restore: sim.AlwaysOff}, func(d *desk) {
		d.SlowBMC(d.h, 60*time.Millisecond, 0, time.Second, 1000)
		d.h.Freeze(true)
		d.Until("a failed attempt", 2*time.Minute, func() bool {
			return get[client.Host](d.Cluster, "/v1/hosts/"+string(d.h.ID)).Hold.Reason == haven.HoldFenceBlocked
		})
		d.h.PowerOff(true)
		d.Sleep(10 * time.Second)
		d.h.RestoreMains()
		d.Recovered(time.Minute, d.h.N())
		d.Sleep(20 * time.Second)
		d.expectPowerCommands(0, 0)
	})
}

func TestStorageCutDoesNotWaitForAHostWithoutPower(t *testing.T) {
	withDefaults(t, sim.Scenario{Cuts: true, PoolApart: true}, func(c *sim.Cluster) {
		c.Sleep(10 * time.Second)
		c.At(1).PowerOff(true)
		c.At(2).PowerOff(true)
		c.Sleep(time.Minute)
		c.At(2).PowerOn()
		movesWithin(c, c.At(1), 3*time.Minute)
	})
}
