package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// P9: the master keeps the last report of a dead host, and that report may show a migration which ended long ago.
func TestEndedBootHidesNoInterruptedMigration(t *testing.T) {
	for name, tt := range map[string]struct {
		source    ledger.Host
		connected bool
		want      string
	}{
		"the source reports":          {source: ledger.Host{Boot: "1"}, connected: true},
		"the source is silent":        {source: ledger.Host{Boot: "1"}},
		"the source is confirmed off": {source: ledger.Host{Boot: "1", Proof: &haven.Proof{Kind: haven.ProofPowerOff, Boot: "1"}}, want: haven.HoldPaused},
		"the source has booted again": {source: ledger.Host{Boot: "2"}, want: haven.HoldPaused},
	} {
		s := ledger.New("c")
		source := tt.source
		source.ID, source.Generation = "b", s.Generation
		s.Hosts["a"] = &ledger.Host{ID: "a", Boot: "1", Generation: s.Generation}
		s.Hosts["b"] = &source
		vm := &ledger.VM{ID: "web", Name: "web", Owner: "a", OwnerBoot: "1", Phase: ledger.PhaseOwned, Migrating: true}
		s.VMs[vm.ID] = vm
		paused := haven.VMInfo{ID: vm.ID, State: haven.VMPaused, Reason: "migration"}
		leaving := haven.VMInfo{ID: vm.ID, State: haven.VMMigrating}
		in := Input{Now: time.Unix(1000, 0), Hosts: map[haven.HostID]HostView{
			"a": {Connected: true, RawInventory: haven.Inventory{Boot: "1", Complete: true, VMs: []haven.VMInfo{paused}}},
			"b": {Connected: tt.connected, RawInventory: haven.Inventory{Boot: "1", Complete: true, VMs: []haven.VMInfo{leaving}}},
		}}
		m := dryRun(s, in, Config{UnknownAfter: 4 * time.Second})

		m.locations.interruptedHold(s, vm, paused)
		m.now = m.now.Add(m.cfg.UnknownAfter)
		if hold := m.locations.interruptedHold(s, vm, paused); hold.Reason != tt.want {
			t.Errorf("%s: the hold is %q, want %q", name, hold.Reason, tt.want)
		}
	}
}
