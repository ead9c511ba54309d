package telemetry

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestEachVMIsCountedInOneState(t *testing.T) {
	no := false
	s := ledger.New("prod-a")
	s.Overrides = map[haven.VMID]*ledger.Override{"out": {Protect: &no}}
	tests := []struct {
		vm        ledger.VM
		condition summary.VMCondition
		want      string
	}{
		{ledger.VM{Phase: ledger.PhaseOwned}, summary.Running, vmRunning},
		{ledger.VM{Phase: ledger.PhaseOwned}, summary.PresumedDown, vmWaiting},
		{ledger.VM{Phase: ledger.PhaseOwned}, summary.Paused, vmTroubled},
		{ledger.VM{Phase: ledger.PhaseOwned}, summary.Unknown, vmUnknown},
		{ledger.VM{Phase: ledger.PhaseFreed}, summary.Down, vmWaiting},
		{ledger.VM{Phase: ledger.PhaseOrdered}, summary.Starting, vmWaiting},
		{ledger.VM{Phase: ledger.PhaseFreed, Hold: haven.Hold{Reason: haven.HoldNeedsOperator}}, summary.Down, vmNeedsOperator},
		{ledger.VM{Phase: ledger.PhaseOwned, Desired: ledger.DesiredStopped}, summary.Down, vmStopped},
		{ledger.VM{ID: "out", Phase: ledger.PhaseOwned}, summary.Running, vmUnprotected},
	}
	for _, tt := range tests {
		if got := vmState(s, &tt.vm, tt.condition); got != tt.want {
			t.Errorf("%+v in condition %d: %s, want %s", tt.vm, tt.condition, got, tt.want)
		}
	}
}
