package lastalive

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestHadNotRunYet(t *testing.T) {
	reports := []struct {
		state haven.VMState
		want  bool
	}{
		{haven.VMRunning, false},
		{haven.VMPaused, false}, // by its user
		{haven.VMShutOff, false},
		{haven.VMIncoming, true},
		{haven.VMPaused, true},
		{haven.VMCrashed, true},
		{haven.VMRunning, false},
	}
	var tracker Tracker
	at := func(i int) time.Time { return time.Unix(int64(100+i), 0) }
	for i, r := range reports {
		tracker.ObserveStarts("a", "1", &haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "v", State: r.state}}}, at(i))
		tracker.Observe("a", Report, Stamp{Boot: "1", At: at(i), Complete: true})
	}
	for i, r := range reports {
		if got := tracker.HadNotRunYet("a", "1", "v", at(i)); got != r.want {
			t.Errorf("report %d (%s): HadNotRunYet() = %t, want %t", i, r.state, got, r.want)
		}
	}
}
