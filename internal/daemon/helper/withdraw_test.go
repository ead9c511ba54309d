package helper

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

func TestWithdrawalRulesOutNoVM(t *testing.T) {
	last := storagebeat.Beat{Sequence: 7, Watchdog: time.Minute, VMs: []haven.VMID{"a", "b"}, Complete: true, Releasing: true}
	for complete, want := range map[bool][]haven.VMID{true: {"b", "c"}, false: {"a", "b", "c"}} {
		got := withoutDeadline(last, storagebeat.Beat{VMs: []haven.VMID{"b", "c"}, Complete: complete})
		if got.Watchdog != 0 || got.Sequence <= last.Sequence+1 || got.Complete || got.Releasing || !slices.Equal(got.VMs, want) {
			t.Errorf("with a helper's list that is complete: %v, got %+v", complete, got)
		}
	}
}
