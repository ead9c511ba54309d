//go:build lab

package lab_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

// TestLockLease checks with QEMU's own locks that only a dead host's locks stay, and that
// both ways to drop them work.
func TestLockLease(t *testing.T) {
	l := newLab(t, lab.Config{Hosts: 2, LockLease: time.Hour})
	a, b := l.Host(1), l.Host(2)
	g := running(t, l, a, "vm1")
	must.NoError(t, g.Define(t.Context(), b))
	refused := func(h *lab.Host, when string) {
		t.Helper()
		if err := g.Start(t.Context(), h); err == nil || !strings.Contains(err.Error(), "lock") {
			t.Fatalf("start on %s %s: %v, want a refusal because of the lock", h.Name, when, err)
		}
	}

	must.NoError(t, l.DropLocks(t.Context(), a.Name))
	refused(b, "while the holder runs")

	must.NoError(t, a.CutPower(t.Context()))
	refused(b, "after the holder lost power")
	if _, err := b.Exec(t.Context(), b.DropLocksProgram, "h9"); err == nil || !strings.Contains(err.Error(), `"h9"`) {
		t.Errorf("dropping the locks of an unknown host: %v", err)
	}
	must.Value(b.Exec(t.Context(), b.DropLocksProgram, b.Name))(t)
	refused(b, "after another host's locks were dropped")
	must.Value(b.Exec(t.Context(), b.DropLocksProgram, a.StorageAddress))(t)
	must.NoError(t, g.Start(t.Context(), b))
	if drops := must.Value(a.LockDrops())(t); len(drops) != 2 {
		t.Errorf("recorded drops: %v, want 2", drops)
	}

	// A running host's close frees the lock without a lease.
	must.NoError(t, a.PowerOn(t.Context()))
	must.NoError(t, a.WaitReady(t.Context()))
	must.Value(b.Virsh(t.Context(), "destroy", g.Name))(t)
	must.NoError(t, g.Start(t.Context(), a))
}
