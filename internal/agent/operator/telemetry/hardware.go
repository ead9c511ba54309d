package telemetry

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// measureHardware exports the state of the hosts' parts. Only the master has these metrics.
func (mt *Metrics) measureHardware(m *prom.Metrics) {
	m.GaugesFunc("host_hardware_degree", "0 if no fault of a host's parts counts, 1 if the host is degraded, 2 if it is failing; absent without sensors. On the master only.",
		[]string{"host"}, func(emit func(float64, ...string)) {
			for id, known := range mt.knownHardware() {
				if len(known.Good) > 0 || len(known.Faults) > 0 {
					emit(float64(known.Degree()), string(id))
				}
			}
		})
	m.GaugesFunc("host_parts", "Parts of a host by their kind and their state in the latest reading. On the master only.",
		[]string{"host", "kind", "state"}, func(emit func(float64, ...string)) {
			for id := range mt.knownHardware() {
				counts := map[haven.Part]float64{}
				for _, p := range mt.d.Views.Parts(id) {
					counts[haven.Part{Kind: p.Kind, State: p.State}]++
				}
				for p, n := range counts {
					emit(n, string(id), string(p.Kind), string(p.State))
				}
			}
		})
}

// knownHardware returns the ledger's record of each host's parts, or nil unless this agent is the master.
func (mt *Metrics) knownHardware() map[haven.HostID]ledger.Hardware {
	if mt.d.Master.CurrentTerm() == nil {
		return nil
	}
	all := map[haven.HostID]ledger.Hardware{}
	mt.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			all[id] = h.Hardware
		}
	})
	return all
}
