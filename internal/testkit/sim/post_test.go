package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

// The standing check fails these scripts if the host gets a power-off.
func TestHostsFinishTheirPOST(t *testing.T) {
	for name, event := range map[string]func(*desk){
		"after most hosts lost power": func(d *desk) {
			d.h.SetHardware(sim.Hardware{POST: 6 * time.Minute})
			for _, h := range d.allBut(d.Master()) {
				h.PowerOff(true)
				d.After(time.Second, h.RestoreMains)
			}
		},
		"after the return of their BMC": func(d *desk) {
			d.h.PowerOff(true)
			d.Sleep(30 * time.Second)
			d.h.RestoreMains()
		},
		"after a reboot": func(d *desk) {
			d.h.BeginReboot()
			d.h.PowerOn()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onServers(t, 3, sim.Hardware{POST: 40 * time.Second}, func(d *desk) {
				d.Sleep(20 * time.Second)
				event(d)
				d.Until("the end of the POST", 12*time.Minute, d.h.Up)
				untilUp(d.Cluster, len(d.Hosts()))
			})
		})
	}
}
