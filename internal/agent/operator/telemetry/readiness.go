package telemetry

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

// measureReadiness exports readiness. Only the master has these metrics.
func (mt *Metrics) measureReadiness(m *prom.Metrics) {
	gauge := func(name, help string, labels []string, read func(client.Readiness, func(float64, ...string))) {
		m.GaugesFunc(name, help, labels, func(emit func(float64, ...string)) {
			if mt.d.Consensus.IsMaster() {
				read(mt.d.Planner.Readiness(), emit)
			}
		})
	}
	m.GaugesFunc("rolling", "1 while a running roll has taken a host out of service. On the master only.", nil, func(emit emit) {
		if mt.d.Consensus.IsMaster() {
			_, rolling := mt.d.Planner.PlannedWork()
			emit(prom.Bool(rolling))
		}
	})
	gauge("failover_ready", "1 if the protected VMs of any host that fails would be restarted, 0 if not or not known. A pulled plug does not count if fencing.pulled_plug is operator. On the master only.", nil,
		func(r client.Readiness, emit func(float64, ...string)) {
			emit(prom.Bool(r.State == client.ReadinessReady))
		})
	gauge("host_failover_ready", "1 if a host's protected VMs would be restarted after a failure (hang or power-loss), 0 if not or not known. On the master only.", []string{"host", "failure"},
		func(r client.Readiness, emit func(float64, ...string)) {
			for _, h := range r.Hosts {
				emit(prom.Bool(h.Hang.Recovers == haven.Yes), string(h.Host), "hang")
				emit(prom.Bool(h.PowerLoss.Recovers == haven.Yes), string(h.Host), "power-loss")
			}
		})
	gauge("failover_problems", "Problems that 'haven status' lists, by cause and level (blocking, pending or warning; planned instead of blocking if a running roll is the cause). On the master only.", []string{"cause", "level"},
		func(r client.Readiness, emit func(float64, ...string)) {
			counts := map[[2]string]float64{}
			planned := failover.CausedByRoll(mt.d.Planner.PlannedWork())
			for _, p := range r.Problems {
				if p.Level == client.LevelBlocking && planned(p) {
					p.Level = "planned"
				}
				counts[[2]string{string(p.Cause), string(p.Level)}]++
			}
			for labels, n := range counts {
				emit(n, labels[:]...)
			}
		})
}
