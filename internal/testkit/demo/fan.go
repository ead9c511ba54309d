package demo

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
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

// setFan breaks or repairs the fan of a host. The caller holds d.switching.
func (d *demo) setFan(h *minicluster.Host, works bool) {
	wasBroken := d.brokenFan[h.ID]
	d.brokenFan[h.ID] = !works
	switch {
	case works || d.fanWasRead(h.ID):
		h.BMC.SetSensors(sensors(works)...)
	case !wasBroken:
		d.fans.Go(func() { d.stopFanOnceRead(h) })
	}
}

// stopFanOnceRead lets a fan run until Haven has read it as good, which takes about 20 s after the demo's start.
// A fault that is there at the first reading would only be reported.
func (d *demo) stopFanOnceRead(h *minicluster.Host) {
	for end := time.Now().Add(time.Minute); !d.fanWasRead(h.ID) && time.Now().Before(end); {
		select {
		case <-d.closed:
			return
		case <-time.After(250 * time.Millisecond):
		}
	}
	d.switching.Lock()
	defer d.switching.Unlock()
	h.BMC.SetSensors(sensors(!d.brokenFan[h.ID])...)
}

// fanWasRead reports whether the ledger has a host's fans as good.
func (d *demo) fanWasRead(id haven.HostID) bool {
	return slices.ContainsFunc(d.cluster.Hosts(), func(h *minicluster.Host) (read bool) {
		if store := h.Ledger(); store != nil {
			store.View(func(s *ledger.State, _ ledger.Position) {
				read = s.Hosts[id] != nil && len(s.Hosts[id].Hardware.GoodOf(haven.PartFan)) > 0
			})
		}
		return read
	})
}

// fanHint says what happens next to a running host that has VMs and a broken fan, or returns "".
func (d *demo) fanHint(hosts []hostParts) string {
	for _, h := range hosts {
		if !h.Fan && h.Power && len(d.cluster.Host(h.Host).Machine.Present()) > 0 {
			return fmt.Sprintf("The fan of %s has stopped, and its processor overheats. Haven waits about a minute to see that this lasts, "+
				"and then live-migrates the host's VMs, unless the same fault has emptied the host before.", h.Host)
		}
	}
	return ""
}
