package vms

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/vmrestart"
)

// stops counts what is asked of it.
type stops struct{ asked int }

func (s *stops) Stop(context.Context, haven.VMID, bool) error {
	s.asked++
	return nil
}

// P4: a stop that waited for the journal while the isolation ended is not made.
func TestStopAfterIsolation(t *testing.T) {
	executor, err := vmrestart.NewExecutor(vmrestart.ExecutorConfig{
		Host: "kvm-01", Boot: "b1", Journal: vmrestart.FileJournal{Path: filepath.Join(t.TempDir(), "orders.json")},
		Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	s := &stops{}

	rs := newParts(Deps{Inventory: inventory.NewWatcher(nil, "kvm-01", "boot-1"), Executor: executor, Stopper: s}).Responses

	rs.stopVM(t.Context(), vm1, false)

	if s.asked != 0 {
		t.Error("a VM of a host that is not isolated was told to stop")
	}
	rs.stoppingVMs.Store(true)

	if rs.stopVM(t.Context(), vm1, false); s.asked != 1 {
		t.Errorf("an isolated host stopped its VM %d times, want once", s.asked)
	}
}
