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

// hangAtEndOfShutdown hangs the desk's host after its services have stopped, and waits for the restart of its VM.
func (d *desk) hangAtEndOfShutdown() {
	d.h.StallShutdown(false)
	d.h.Freeze(true)
	d.Sleep(10 * time.Minute)
	d.Recovered(time.Minute, d.h.N())
	d.h.StartAgent() // at its next boot
}

func TestHostWhosePowerOffHangsStaysOff(t *testing.T) {
	for _, master := range []bool{false, true} {
		t.Run(fmt.Sprint("it is the master: ", master), func(t *testing.T) {
			whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
				if master { // Only its heartbeat can tell the next master.
					d.h, d.at = d.at, d.h
				}
				d.h.Agent().NotePowerOff()
				d.hangAtEndOfShutdown()
				d.Sleep(70 * time.Second)
				d.expectPowerCommands(1, 0)
				d.expect("haven status", cli.ExitOK, "{host} stays off because it hung during a power-off", "haven fence on {host}")
			})
		})
	}
}

func TestHostWhoseRebootHangsRejoins(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.h.Agent().NoteReboot()
		d.hangAtEndOfShutdown()
		d.untilRejoined(d.h)
		d.expectPowerCommands(1, 1)
	})
}

// The other agents die just as the power-on is sent, so the ledger has neither its end nor the host's new boot.
func TestResumedPowerOnLeavesOffAHostThatHasBooted(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		others := d.allBut(d.h)
		d.Once(func(e sim.Event) bool { return e.What == sim.BMCOn }, func(sim.Event) {
			for _, h := range others {
				d.After(0, h.KillAgent)
			}
		})
		d.h.Freeze(true)
		d.Until("the power-on", time.Minute, func() bool { return d.Count(sim.BMCOn) > 0 })
		d.Sleep(time.Minute)
		if !d.h.Up() {
			d.Broken("%s has not booted", d.h.ID)
		}
		d.h.PowerOff(false)
		for _, h := range others {
			h.StartAgent()
		}
		d.Sleep(2 * time.Minute)
		d.expectPowerCommands(1, 1)
		d.Ledger(func(s *ledger.State) {
			if open := s.OpenIncidents(); len(open) > 0 {
				d.Broken("incident %s is still open", open[0].ID)
			}
		})
		d.expect("haven status", cli.ExitOK, "haven fence on {host}")
	})
}
