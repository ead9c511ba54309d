package master

import (
	"fmt"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
)

func TestRecordedListIsBuiltOnlyAfterAChange(t *testing.T) {
	s := ledger.New("c")
	s.Recorded = map[haven.VMID]*ledger.VM{}
	var inv haven.Inventory
	for i := range 1000 {
		id := haven.VMID(fmt.Sprint("vm", i))
		s.Recorded[id] = &ledger.VM{ID: id, Owner: "a"}
		inv.VMs = append(inv.VMs, haven.VMInfo{ID: id})
	}
	var lists recordedLists
	at := ledger.Position{Index: 1}
	rep := &evidence.HostReport{Host: "a", InventorySHA: "first"}
	want := func(when string, n int) string {
		t.Helper()
		vms, sha := lists.of(s, at, rep)
		if len(vms) != n || (n > 0 && sha != evidence.Fingerprint(vms)) {
			t.Errorf("%s: %d VMs with the digest %q, want %d", when, len(vms), sha, n)
		}
		return sha
	}
	want("before the inventory has arrived", 0)
	rep.LastInventory = inv
	want("with the inventory", 1000)
	if n := testing.AllocsPerRun(10, func() { lists.of(s, at, rep) }); n > 0 {
		t.Errorf("a report without news takes %v allocations", n)
	}
	delete(s.Recorded, "vm1")
	at.Index++
	want("after a commit", 999)
	inv.VMs[2].ID = "new"
	rep.InventorySHA = "second"
	want("with another inventory", 998)
	rep.LastInventory = haven.Inventory{}
	if sha := want("without VMs", 0); sha != "" {
		t.Errorf("an empty list has the digest %q", sha)
	}
}

func TestMasterDropsWhatItCachedOfDeletedVMs(t *testing.T) {
	s := ledger.New("c")
	parts := New(Deps{Ledger: ledger.NewStore(), Metrics: prom.NewMetrics()})
	writes := &parts.Reconciler.writes
	for i := range 100 {
		vm := &ledger.VM{ID: haven.VMID(fmt.Sprint("vm", i)), Definition: ledger.Definition{SHA: fmt.Sprint(i)}}
		s.VMs = map[haven.VMID]*ledger.VM{vm.ID: vm}
		writes.of(vm)
		writes.prune(s)
		parts.Actions.noteProgress(vm.ID, haven.MigrationReport{N: 1})
	}
	if len(writes.parsed) > 2 || len(parts.Actions.progress) != 1 {
		t.Errorf("it keeps %d definitions and %d migrations", len(writes.parsed), len(parts.Actions.progress))
	}
}
