package master

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// The phases of a recovery, each from the end of the one before.
const (
	phaseVerdict = "verdict" // from the first suspicion to the incident
	phaseProof   = "proof"   // until the host is proved dead
	phaseOrder   = "order"   // until a VM has a new host
	phaseRunning = "running" // until it runs there
	phaseTotal   = "total"   // from the first suspicion until a VM runs
)

// measureRecoveries records the phase durations of the incidents that cmds closed.
func (rn *Reconciler) measureRecoveries(cmds []ledger.Command) {
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, c := range cmds {
			if done, ok := c.(ledger.CloseIncident); ok && s.Incidents[done.ID] != nil {
				for _, p := range recoveryPhases(s, s.Incidents[done.ID]) {
					rn.phases.Observe(p.Took.Seconds(), p.Name)
				}
			}
		}
	})
}

// phase is the duration of one phase of a recovery.
type phase struct {
	Name string
	Took time.Duration
}

// recoveryPhases returns the phase durations of a closed incident, or nil if it ended without a
// proof. The timestamps come from masters' wall clocks, so a change of master can make a duration
// negative; it then counts as zero.
func recoveryPhases(s *ledger.State, in *ledger.Incident) (all []phase) {
	if in.Open() || in.Proof == nil || in.SuspectedAt.IsZero() {
		return nil
	}
	add := func(name string, from, to time.Time) { all = append(all, phase{name, max(0, to.Sub(from))}) }
	add(phaseVerdict, in.SuspectedAt, in.OpenedAt)
	add(phaseProof, in.OpenedAt, in.Proof.At)
	for _, id := range in.VMs {
		vm := s.VMs[id]
		if vm == nil || vm.Order == nil || vm.Order.Incident != in.ID || vm.Order.Status != haven.OrderStarted {
			continue
		}
		add(phaseOrder, in.Proof.At, vm.Order.CommittedAt)
		add(phaseRunning, vm.Order.CommittedAt, vm.Order.ReportedAt)
		add(phaseTotal, in.SuspectedAt, vm.Order.ReportedAt)
	}
	return all
}

func newPhaseHistogram(m *prom.Metrics) *prom.Histogram {
	return m.Histogram("recovery_phase_seconds",
		"Duration of the phases of finished recoveries: verdict and proof for each incident; order, running and the total for each VM. Master only.",
		[]float64{.5, 1, 2, 3, 5, 8, 13, 20, 30, 60, 120, 300, 900, 3600}, "phase")
}
