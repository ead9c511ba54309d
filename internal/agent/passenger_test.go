package agent

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/inventory"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/ledger"
)

// A host that booted before it gave an autostart back leaves it off (P1), and says so once.
func TestLostAutostartIsTold(t *testing.T) {
	a, told := telling() // It has no VM manager to switch anything on with.
	a.d.Boot = "boot-2"
	a.watch = &inventory.Watcher{Latest: haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: respVM1, State: haven.VMShutOff}}}}
	a.assemble()
	a.vms.Definitions.Taken = vms.NewTakings(&memory{all: map[haven.VMID]vms.Taken{respVM1: {Name: "vm1", Autostart: true, Here: true, Boot: "boot-1"}}}, a.d.Boot, a.log)
	now := time.Now()
	for i := range 4 {
		a.vms.Definitions.GiveBack(t.Context(), vms.Instructions{At: now.Add(time.Duration(i) * vms.UnprotectedFor)})
	}
	if len(told.events) != 1 || told.events[0].Kind != "vm-autostart-lost" || told.events[0].VM != respVM1 {
		t.Errorf("told: %+v", told.events)
	}
}

// A VM that is started late in a maintenance has as long to board as the others had.
func TestLateOutsiderIsAwaited(t *testing.T) {
	a, s := unopened(Deps{}, nil, nil), &ledger.State{Level: 2}
	work := &ledger.Maintenance{At: time.Now().Add(-time.Hour), VMs: ledger.MaintenanceMigrate, Passengers: true}
	info := haven.VMInfo{ID: respVM1, State: haven.VMRunning, Persistent: true}
	if left := a.operator.Views.UntrackedVM(s, work, info); left.Unprotected {
		t.Errorf("given up at once: %s", left.Why)
	}
	a.operator.Views.Enrolment.Since[info.ID] = time.Now().Add(-2 * operator.EnrolmentTimeout)
	if !a.operator.Views.UntrackedVM(s, work, info).Unprotected {
		t.Error("it is awaited for ever")
	}
	if work.At = time.Now(); a.operator.Views.UntrackedVM(s, work, info).Unprotected {
		t.Error("given up at once in the next maintenance")
	}
	if work.Passengers = false; !a.operator.Views.UntrackedVM(s, work, info).Unprotected {
		t.Error("it is awaited by a maintenance that takes no passengers")
	}
}
