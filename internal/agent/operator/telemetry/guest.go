package telemetry

import (
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
)

// measureGuests exports whether each guest works. Only the master has this metric.
func (mt *Metrics) measureGuests(m *prom.Metrics) {
	m.GaugesFunc("vm_guest_status", "Always 1, once for each running VM; the labels say whether its guest works, and why not. On the master only.",
		[]string{"vm", "uuid", "host", "state", "reason"}, func(emit emit) {
			mt.d.Views.EachGuest(func(g recovery.Guest) {
				emit(1, g.Name, string(g.VM), string(g.Host), g.State.Label(), string(g.Reason))
			})
		})
}
