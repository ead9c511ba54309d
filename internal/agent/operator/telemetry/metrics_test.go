package telemetry

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// TestStatesOfVMs: each VM is counted in one state.
func TestStatesOfVMs(t *testing.T) {
	no := false
	s := ledger.New("prod-a")
	s.Wishes = map[haven.VMID]*ledger.Wish{"out": {Protect: &no}}
	tests := []struct {
		vm   ledger.VM
		is   haven.VMState
		want string
	}{
		{ledger.VM{Phase: ledger.PhaseOwned}, haven.VMRunning, vmRunning},
		{ledger.VM{Phase: ledger.PhaseOwned}, haven.VMMigrating, vmRunning},
		{ledger.VM{Phase: ledger.PhaseOwned}, haven.VMPaused, vmTroubled},
		{ledger.VM{Phase: ledger.PhaseOwned}, haven.VMUnknown, vmUnknown},
		{ledger.VM{Phase: ledger.PhaseFreed}, haven.VMUnknown, vmWaiting},
		{ledger.VM{Phase: ledger.PhaseOrdered}, haven.VMShutOff, vmWaiting},
		{ledger.VM{Phase: ledger.PhaseFreed, Hold: haven.Hold{Reason: haven.HoldNeedsOperator}}, haven.VMUnknown, vmNeedsOperator},
		{ledger.VM{Phase: ledger.PhaseOwned, Desired: ledger.DesiredStopped}, haven.VMShutOff, vmStopped},
		{ledger.VM{ID: "out", Phase: ledger.PhaseOwned}, haven.VMRunning, vmUnprotected},
	}
	for _, tt := range tests {
		if got := vmState(s, &tt.vm, tt.is); got != tt.want {
			t.Errorf("%+v that is %s: %s, want %s", tt.vm, tt.is, got, tt.want)
		}
	}
}
