package agent

import (
	"testing"

	"github.com/haven-ha/haven"
)

// TestShutdownWaitsForWhatLeaves: a VM that stays with its host does not hold up its shutdown.
func TestShutdownWaitsForWhatLeaves(t *testing.T) {
	inv := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "x", State: haven.VMRunning}, {ID: "y", State: haven.VMShutOff}}}
	for _, tt := range []struct {
		told []haven.VMStanding
		want bool
	}{
		{nil, false},
		{[]haven.VMStanding{{VM: "x", Here: true}}, true},
		{[]haven.VMStanding{{VM: "x", Here: true, Stays: true}, {VM: "y", Here: true}}, false},
	} {
		a := unopened(Deps{}, nil, nil)
		a.vms.Definitions.Protects.Store(&tt.told)
		if got := a.vms.Responses.HasMovable(inv); got != tt.want {
			t.Errorf("%+v: waits %t", tt.told, got)
		}
	}
}
