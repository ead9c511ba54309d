package telemetry

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
)

// measureGuestNetworks exports where the guests' networks work. Only the master has these metrics.
func (mt *Metrics) measureGuestNetworks(m *prom.Metrics) {
	m.GaugesFunc("guest_network_up", "1 if a network of protected VMs works on a host, 0 if it is down; absent if unknown. On the master only.",
		[]string{"host", "network"}, func(emit func(float64, ...string)) {
			for n, network := range mt.d.Master.CurrentTerm().Networks().Networks {
				for host, st := range network.Hosts {
					if st.Works != haven.Unknown {
						emit(prom.Bool(st.Works == haven.Yes), string(host), n.String())
					}
				}
			}
		})
	m.GaugesFunc("vms_without_network", "Protected VMs that run on a host where one of their networks is down. On the master only.", nil, func(emit func(float64, ...string)) {
		term := mt.d.Master.CurrentTerm()
		if term == nil || term.LastInput() == nil {
			return
		}
		count, cfg := 0.0, mt.d.Master.RecoveryConfig()
		mt.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
			for _, vm := range s.VMs {
				count += prom.Bool(len(recovery.LostNetworks(s, vm, term.LastInput(), &cfg)) > 0)
			}
		})
		emit(count)
	})
}
