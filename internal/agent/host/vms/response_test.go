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

// countingStopper counts the requests to stop a VM.
type countingStopper struct{ calls int }

func (s *countingStopper) Stop(context.Context, haven.VMID, bool) error {
	s.calls++
	return nil
}

// P4: a stop is dropped if the isolation ended while it waited for the journal.
func TestNoVMIsStoppedAfterIsolationEnds(t *testing.T) {
	executor, err := vmrestart.NewExecutor(vmrestart.ExecutorConfig{
		Host: "kvm-01", Boot: "b1", Journal: vmrestart.FileJournal{Path: filepath.Join(t.TempDir(), "orders.json")},
		Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	s := &countingStopper{}

	rs := newParts(Deps{Inventory: inventory.NewWatcher(nil, "kvm-01", "boot-1"), Executor: executor, Stopper: s}).Responses

	rs.stopVM(t.Context(), vm1, false)

	if s.calls != 0 {
		t.Error("a host that is not isolated stopped a VM")
	}
	rs.stoppingVMs.Store(true)

	if rs.stopVM(t.Context(), vm1, false); s.calls != 1 {
		t.Errorf("an isolated host stopped its VM %d times, want once", s.calls)
	}
}
