package drill

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// app starts after web, and both fail with their host.
func TestDrillWaitsAsLongAsTheStartOrderWould(t *testing.T) {
	const app = haven.VMID("00000000-0000-4000-8000-000000000002")
	definition, err := new(ledger.Packer).Pack([]byte("<domain/>"))
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		ready haven.Readiness
		wait  time.Duration
	}{{"tcp:80", 0}, {"delay:60", time.Minute}, {"tcp:5432", 5 * time.Minute}} {
		facts := haven.VMFacts{Version: haven.FactsVersion, HasPolicy: true}
		facts.Policy.StartAfter = []haven.StartAfter{{VM: "web", Ready: tt.ready, TimeoutS: 300}}
		s := newScene(t, ledger.ProtectVM{
			VM: app, Name: "app", Host: "c", Boot: "boot-c", MemoryMiB: 512, VCPUs: 1, Definition: definition, Facts: facts,
		})
		failed := s.View.Hosts["c"]
		info := failed.RawInventory.VMs[0]
		info.ID, info.Name = app, "app"
		failed.RawInventory.VMs = append(failed.RawInventory.VMs, info)
		failed.Trials = []recovery.TrialResult{{VM: web, Ready: "tcp:5432", Failure: "its IP address is unknown"}}
		s.View.Hosts["c"] = failed
		r, err := Simulate(t.Context(), s, recovery.Hung)
		if err != nil || len(r.VMs) != 2 {
			t.Fatalf("%s: %+v, %v", tt.ready, r, err)
		}
		waited := r.VMs[1].RunsAfter - r.VMs[0].RunsAfter
		if r.VMs[1].To == "" || (waited-tt.wait).Abs() > 5*time.Second {
			t.Errorf("%s: app runs %s after web, want %s: %+v", tt.ready, waited, tt.wait, r.VMs[1])
		}
	}
}
