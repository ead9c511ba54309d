package demo

import (
	"fmt"

	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
)

// sensors returns what the BMC of a host reads. Without its fan, the processor overheats.
func sensors(fanWorks bool) []ipmitest.Sensor {
	rpm, celsius := 5400, 52
	if !fanWorks {
		rpm, celsius = 0, 97
	}
	return []ipmitest.Sensor{
		ipmitest.Fan("CPU Fan", rpm), ipmitest.Fan("System Fan 1", 4200), ipmitest.Fan("System Fan 2", 4300),
		ipmitest.Temperature("CPU Temp", celsius), ipmitest.Temperature("Inlet Temp", 22),
		ipmitest.PowerSupply("PS1 Status", ipmitest.SupplyPresent), ipmitest.PowerSupply("PS2 Status", ipmitest.SupplyPresent),
	}
}

// fanHint says what happens next to a running host that has VMs and a broken fan, or returns "".
func (d *demo) fanHint(hosts []hostParts) string {
	for _, h := range hosts {
		if !h.Fan && h.Power && len(d.cluster.Host(h.Host).Machine.Present()) > 0 {
			return fmt.Sprintf("The fan of %s has stopped, and its processor overheats. Haven waits about a minute to see that this lasts, "+
				"and then live-migrates the host's VMs, unless the fault was there at its first reading or has emptied the host before.", h.Host)
		}
	}
	return ""
}
