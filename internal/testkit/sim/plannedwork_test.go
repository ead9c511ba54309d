package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// wantAllAfterBlackout waits until all hosts have powered off, boots them, and waits for all VMs.
func (d *desk) wantAllAfterBlackout() {
	for _, h := range d.Hosts() {
		d.Until("the power-off of "+string(h.ID), time.Minute, func() bool { return h.Boot() == "" })
	}
	d.cycleMains(d.Hosts()...)
	for _, h := range d.Hosts() {
		d.Recovered(time.Minute, h.N())
	}
}

func TestGuestThatStopsBeforeItsTurnReturns(t *testing.T) {
	whenReady(t, installed(2, setup.Plan{}), func(d *desk) {
		d.expect("haven vm set vm1 priority=low", 0)
		d.At(1).Machine.Deaf(true)
		d.After(2*time.Second, func() { d.At(2).Machine.UserStop(sim.VMID(2), false) })
		d.expect("haven cluster shutdown --guest-timeout 20s", 0)
		d.wantAllAfterBlackout()
	})
}

func TestPausedGuestIsResumedToShutDown(t *testing.T) {
	whenReady(t, installed(2, setup.Plan{}), func(d *desk) {
		d.h.Machine.Pause(d.vm(), "user")
		begun := d.Now()
		d.expect("haven cluster shutdown", 0)
		if took := d.Now() - begun; took > 30*time.Second {
			d.Broken("the guests took %s", took)
		}
		d.wantAllAfterBlackout()
	})
}

func TestBootingHostIsShutDownToo(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		for _, off := range []time.Duration{0, time.Minute} {
			for _, boot := range []time.Duration{5 * time.Second, 90 * time.Second} {
				if testing.Short() && (hosts > 2 || off > 0 || boot > time.Minute) {
					continue
				}
				t.Run(fmt.Sprintf("%d hosts, off for %s, boots in %s", hosts, off, boot), func(t *testing.T) {
					whenReady(t, installed(hosts, setup.Plan{}), func(d *desk) {
						d.h.ShutDown()
						d.Sleep(off)
						d.h.BreakConfig(true) // It delays the agent and the helper.
						d.h.PowerOn()
						d.After(boot, func() { d.h.BreakConfig(false) })
						d.Sleep(3 * time.Second)
						d.expect("haven cluster shutdown", 0)
						d.wantAllAfterBlackout()
					})
				})
			}
		}
	}
}

// rollUntil rolls the host in trouble until it reaches a step.
func (d *desk) rollUntil(step ledger.RollStep, flags string) {
	d.expect(fullRoll+" --hosts {host} --detach "+flags, 0)
	d.Until("the step "+string(step), 2*time.Minute, func() (reached bool) {
		d.Ledger(func(s *ledger.State) { reached = s.Rollout.Step == step })
		return reached
	})
}

func TestRolledHostTakesVMsThatHaveNoOther(t *testing.T) {
	takesAll := func(d *desk) {
		other := d.at
		d.at = d.h
		begun := d.Now()
		d.untilRunsOn(time.Minute, 1, d.h)
		d.untilRunsOn(time.Minute, 2, d.h)
		d.t.Log("the VMs run after", d.Now()-begun)
		d.expect("haven roll status", 0, "paused")
		other.PowerOn()
		d.untilReady()
		d.h.BreakServices(sim.ServiceFaults{})
		d.expect("haven roll resume", 0, "1 of 1 host completed")
	}
	for name, script := range map[string]func(*desk){
		"patched and back": func(d *desk) {
			d.rollUntil(ledger.RollCheck, "")
			d.Sleep(2 * time.Second)
			d.at.PowerOff(false)
			takesAll(d)
			d.wantPrograms(2)
		},
		"paused after its program failed": func(d *desk) {
			d.h.BreakServices(sim.ServiceFaults{Failing: sim.Upgrade})
			d.expect(fullRoll+" --hosts {host}", cli.ExitFailed, "step run")
			d.untilReady()
			d.at.Freeze(true)
			takesAll(d)
		},
		"blackout, and the other host stays off": func(d *desk) {
			d.h.BreakServices(sim.ServiceFaults{Failing: sim.HealthCheck})
			d.expect(fullRoll+" --hosts {host}", cli.ExitFailed, "step check")
			d.cycleMains(d.Hosts()...)
			d.at.PowerOff(false)
			takesAll(d)
		},
		"blackout with a stopped VM": func(d *desk) {
			d.rollUntil(ledger.RollRun, "--stop {vm}")
			d.cycleMains(d.Hosts()...)
			d.Recovered(time.Minute, 1, 2)
		},
	} {
		if !testing.Short() || name == "patched and back" {
			t.Run(name, func(t *testing.T) { whenReady(t, installed(2, setup.Plan{}), script) })
		}
	}
}
