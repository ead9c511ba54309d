package telemetry

import (
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// measureDiskFaults exports how many VMs have failing disks. Only the master has this metric.
func (mt *Metrics) measureDiskFaults(m *prom.Metrics) {
	m.GaugesFunc("vms_with_disk_errors", "VMs, protected or not, whose disk requests keep failing. On the master only.", nil, func(emit func(float64, ...string)) {
		if mt.d.Master.CurrentTerm() == nil {
			return
		}
		count := 0
		mt.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { count = len(mt.d.Views.FailingVMs(s)) })
		emit(float64(count))
	})
}
