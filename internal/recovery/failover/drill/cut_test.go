package drill

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

func TestDrillWithStorageCutRestartsOnlyCoveredVMs(t *testing.T) {
	var upgrade []ledger.Command
	for _, id := range []haven.HostID{"a", "b", "c"} {
		upgrade = append(upgrade, ledger.RegisterHost{Host: id, Boot: bootOf(id), State: haven.StateID("s-" + id), Incarnation: 1, Level: ledger.CutLevel})
	}
	upgrade = append(upgrade, ledger.RaiseLevel{Level: ledger.CutLevel})
	for _, tt := range []struct {
		name string
		more []ledger.Command
		pool string
		runs bool
		held string
	}{
		{"covered", upgrade, "vms", true, ""},
		{"not covered", upgrade, "other", false, haven.HoldNotCovered},
		{"below its ledger level", nil, "vms", false, ""},
	} {
		s := newScene(t, tt.more...)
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
