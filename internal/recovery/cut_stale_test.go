package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// An answer from before a stale copy was destroyed still lists it, and would pass for the VM.
func TestAnswersFromBeforeTheStopAreDropped(t *testing.T) {
	m, began := New(Config{AbsenceAge: 2 * time.Second}), time.Unix(1000, 0)
	h := &ledger.Host{ID: "a", StaleCopies: []ledger.FencedVM{{VM: "vm", Epoch: 1}}}
	s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": h}}
	answer := func(begun time.Time) bool {
		m.inventories.queryDone(ListVMs{"a"}, Done{Begun: begun, Inventory: &haven.Inventory{Host: "a", Processes: []haven.VMID{"vm"}}})
		_, known := m.inventories.query("a", time.Time{})
		return known
	}
	m.now, m.hostIDs = began, []haven.HostID{"a"}
	m.cuts.maskStaleCopies(s)
	if !answer(began) {
		t.Fatal("an answer does not count while the host has stale copies")
	}

	m.now, h.StaleCopies = began.Add(time.Second), nil
	m.cuts.maskStaleCopies(s)

	if answer(began.Add(time.Millisecond)) {
		t.Error("an answer to an earlier query counts")
	}
	if !answer(m.now) {
		t.Error("an answer to a new query does not count")
	}
}
