package views

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/ledger"
)

// An unprotected VM that starts late in a maintenance gets as much time to be tracked as the others had.
func TestLateUnprotectedVMIsAwaited(t *testing.T) {
	views := New(Deps{Master: master.New(master.Deps{Consensus: &consensus.Node{}}).Reconciler})
	maintenance := &ledger.Maintenance{At: time.Now().Add(-time.Hour), VMs: ledger.MaintenanceMigrate, IncludesUnprotected: true}
	info := haven.VMInfo{ID: "00000000-0000-4000-8000-000000000001", State: haven.VMRunning, Persistent: true}
	if left := views.untrackedVM(maintenance, info); left.Unprotected {
		t.Errorf("given up at once: %s", left.Why)
	}
	views.enrolment.since[info.ID] = time.Now().Add(-2 * enrolmentTimeout)
	if !views.untrackedVM(maintenance, info).Unprotected {
		t.Error("it is still awaited after the timeout")
	}
	if maintenance.At = time.Now(); views.untrackedVM(maintenance, info).Unprotected {
		t.Error("given up at once in the next maintenance")
	}
	if maintenance.IncludesUnprotected = false; !views.untrackedVM(maintenance, info).Unprotected {
		t.Error("it is awaited by a maintenance that excludes unprotected VMs")
	}
}
