package drill

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

func TestDrillWithStorageCutRestartsOnlyCoveredVMs(t *testing.T) {
	for _, tt := range []struct {
		name string
		pool string
		runs bool
		held string
	}{
		{"covered", "vms", true, ""},
		{"not covered", "other", false, haven.HoldNotCovered},
	} {
		s := newScene(t)
		s.Devices[0].Answers = false
		s.Storage = []Device{{Device: "ceph", Answers: true, Trusted: true, Took: 300 * time.Millisecond}}
		ceph := recovery.StorageDevice{Name: "ceph", Covers: haven.Coverage{RBDPools: []string{"vms"}}}
		s.Recovery.Hosts["c"] = recovery.HostConfig{HasFenceDevice: true, Storage: []recovery.StorageDevice{ceph}}
		s.Recovery.WriteTargets = func(*ledger.VM) []haven.WriteTarget { return []haven.WriteTarget{{RBDPool: tt.pool}} }
		r, err := Simulate(t.Context(), s, recovery.PowerLost)
		if err != nil {
			t.Fatal(err)
		}
		if len(r.VMs) != 1 || (r.VMs[0].To != "") != tt.runs || r.VMs[0].Hold.Reason != tt.held || (len(r.Held) == 0) != tt.runs || r.VMs[0].RunsAfter > 15*time.Second {
			t.Errorf("%s: VMs %+v, held %q", tt.name, r.VMs, r.Held)
		}
	}
}
