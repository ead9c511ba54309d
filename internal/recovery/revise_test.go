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

// The ledger has a stopped VM with the disks 1. A heartbeat had shown it with the disks 2.
func TestUnreportedLiveChangeOutlastsAShutdown(t *testing.T) {
	for name, tt := range map[string]struct {
		stored   haven.VMInfo
		accepted bool
		lost     bool
	}{
		"a change with --live":        {haven.VMInfo{DiskSum: 1, DefinitionSHA: "other"}, false, true},
		"after an earlier hot-plug":   {haven.VMInfo{DiskSum: 4, DefinitionSHA: "stored"}, false, true},
		"a persistent change":         {haven.VMInfo{DiskSum: 2, DefinitionSHA: "other"}, false, false},
		"an edit of the disks since":  {haven.VMInfo{DiskSum: 3, DefinitionSHA: "other"}, false, false},
		"the old disks were accepted": {haven.VMInfo{DiskSum: 1, DefinitionSHA: "stored"}, true, false},
	} {
		vm := &ledger.VM{Desired: ledger.DesiredStopped}
		vm.Facts.Source = haven.DefinitionSource{DiskSum: 1, StoredSHA: "stored"}
		vm.Revision = ledger.VMRevision{Seen: ledger.SeenDisks{Sum: 2}, Outdated: true, OldAccepted: tt.accepted}
		tt.stored.State = haven.VMShutOff
		if got := lostLiveChanges(vm, tt.stored); got != tt.lost {
			t.Errorf("%s: the host's definition is ignored: %t", name, got)
		}
	}
}
