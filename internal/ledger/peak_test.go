package ledger

import (
	"testing"

	"github.com/haven-ha/haven"
)

func TestPeakMemoryIsRecordedFromItsLevel(t *testing.T) {
	running := func(host haven.HostID) *VM {
		return &VM{Owner: host, MemoryMiB: 1000, Phase: PhaseOwned, Desired: DesiredRunning}
	}
	for level, want := range map[int]uint64{peakLevel - 1: 0, peakLevel: 2000} {
		s := &State{
			Level: level, Hosts: map[haven.HostID]*Host{"a": {}},
			VMs: map[haven.VMID]*VM{"first": running("a"), "second": running("a"), "other": running("b")},
		}
		for _, id := range []haven.VMID{"first", "second"} {
			if err := (StopVM{VM: id, By: "maria"}).apply(s, Position{}); err != nil {
				t.Fatal(err)
			}
			s.completeStopRequest(s.VMs[id])
		}
		if got := s.Hosts["a"].PeakMiB; got != want {
			t.Errorf("level %d: the peak is %d MiB, want %d", level, got, want)
		}
	}
}
