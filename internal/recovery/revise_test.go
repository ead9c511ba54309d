package recovery

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// In each case the VM runs with the disks 2, and its persistent definition has others.
func TestPendingEditIsNoLiveReplacement(t *testing.T) {
	type source = haven.DefinitionSource
	vdb := []haven.StoredDrive{{Target: "vdb", Image: "old"}}
	fresh := source{DiskSum: 2, StoredSHA: "stored", AbandonedSum: 1, LiveOnly: vdb}
	for name, tt := range map[string]struct {
		was  source
		left bool
	}{
		"replaced in one step":           {source{DiskSum: 1, StoredSHA: "stored"}, true},
		"detached, and then attached":    {source{DiskSum: 3, StoredSHA: "stored", LiveOnly: vdb}, true},
		"replaced, with another edit":    {source{DiskSum: 1, StoredSHA: "earlier"}, true},
		"another disk is attached later": {source{DiskSum: 4, StoredSHA: "earlier", AbandonedSum: 5, LiveOnly: vdb}, true},
		"after a migration":              {source{DiskSum: 2}, true},
		"an edit for the next boot":      {source{DiskSum: 2, StoredSHA: "earlier"}, false},
		"that edit is read again":        {source{DiskSum: 2, StoredSHA: "stored", LiveOnly: vdb}, false},
	} {
		vm := &ledger.VM{Facts: haven.VMFacts{Source: tt.was}}
		if got := leftWhileRunning(vm, fresh); got != tt.left {
			t.Errorf("%s: the VM has left its persistent disks: %t", name, got)
		}
	}
}
