package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestHotRoomIsOneNoticeWhileItsCommitIsUnderWay(t *testing.T) {
	s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": {ID: "a"}}}
	hw := &hardwareWatcher{stepContext: &stepContext{hostIDs: []haven.HostID{"a"}}}
	heat := ledger.Fault{Part: haven.Part{Kind: haven.PartTemperature}, Shared: true}
	keyOf := func(revision uint64) string {
		hw.now = hw.now.Add(time.Minute)
		hw.out = Output{}
		hw.announceShared(s, map[haven.HostID]ledger.Hardware{"a": {Revision: revision, Faults: []ledger.Fault{heat}}})
		if len(hw.out.Notices) != 1 {
			t.Fatalf("the notices are %+v", hw.out.Notices)
		}
		return hw.out.Notices[0].DedupKey
	}
	if first, repeated, next := keyOf(1), keyOf(1), keyOf(3); repeated != first || next == first {
		t.Errorf("the keys are %q, %q for the same decision, and %q for a later one", first, repeated, next)
	}
}
