package master

import (
	"reflect"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// The phases of a recovery follow one another without a gap. An incident that is open, or closed without a proof,
// has none.
func TestRecoveryPhasesHaveNoGaps(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(int64(1000+s), 0) }
	order := func(incident haven.IncidentID, status haven.OrderStatus) *ledger.OrderRecord {
		return &ledger.OrderRecord{Incident: incident, Status: status, CommittedAt: at(10), ReportedAt: at(15)}
	}
	s := ledger.New("prod-a")
	s.VMs["a"] = &ledger.VM{Order: order("i1", haven.OrderStarted)}
	s.VMs["moved on"] = &ledger.VM{Order: order("i2", haven.OrderStarted)}
	s.VMs["failed"] = &ledger.VM{Order: order("i1", haven.OrderFailed)}
	complete := ledger.Incident{
		ID: "i1", Step: haven.StepClosed, SuspectedAt: at(0), OpenedAt: at(2), Proof: &haven.Proof{At: at(7)}, VMs: []haven.VMID{"a", "moved on", "failed", "gone"},
	}
	want := []phase{
		{Name: phaseVerdict, Took: 2 * time.Second}, {Name: phaseProof, Took: 5 * time.Second}, {Name: phaseOrder, Took: 3 * time.Second}, {Name: phaseRunning, Took: 5 * time.Second}, {Name: phaseTotal, Took: 15 * time.Second},
	}
	if got := recoveryPhases(s, &complete); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	open, harmless, clockJump := complete, complete, complete
	open.Step, harmless.Proof, clockJump.OpenedAt, clockJump.VMs = haven.StepRestarting, nil, at(-5), nil
	if got := append(recoveryPhases(s, &open), recoveryPhases(s, &harmless)...); got != nil {
		t.Errorf("phases without a finished recovery: %v", got)
	}
	if got := recoveryPhases(s, &clockJump); !reflect.DeepEqual(got, []phase{{Name: phaseVerdict, Took: 0}, {Name: phaseProof, Took: 12 * time.Second}}) {
		t.Errorf("after a jump of the clock: %v", got)
	}
}
