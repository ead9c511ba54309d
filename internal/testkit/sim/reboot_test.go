package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func TestTwoHostsOneHangsWhileTheOtherReboots(t *testing.T) {
	whenReady(t, installed(2, setup.Plan{}), func(d *desk) {
		hung := d.Master()
		d.h.BeginReboot()
		d.Sleep(10 * time.Second)
		hung.Freeze(true)
		d.Sleep(time.Minute)
		d.h.PowerOn()
		back := d.Now()
		d.Recovered(150*time.Second, 1, 2)
		t.Log("recovered after", d.Now()-back)
	})
}

func TestTwoHostsWaitForASlowBoot(t *testing.T) {
	for name, outage := range map[string]func(d *desk, first, late *sim.Host){
		"a UPS shuts down one host": func(_ *desk, first, late *sim.Host) {
			first.ShutDown()
			late.PowerOff(true)
		},
		"a blackout during a reboot": func(d *desk, first, late *sim.Host) {
			first.BeginReboot()
			late.PowerOff(true)
			d.Sleep(5 * time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, installed(2, setup.Plan{}), func(d *desk) {
				first, late := d.h, d.Master()
				outage(d, first, late)
				d.Sleep(10 * time.Second)
				late.PowerOn()
				late.Freeze(true) // in its memory test
				first.PowerOn()
				d.Sleep(3 * time.Minute)
				if d.Count(sim.BMCOff) > 0 {
					d.Broken("%s was powered off while it booted", late.ID)
				}
			})
		})
	}
}
