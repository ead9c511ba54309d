package vms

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
		p := newParts(Deps{})
		p.Definitions.protected.Store(&tt.told)
		if got := p.Responses.hasMovable(inv); got != tt.want {
			t.Errorf("%+v: waits %t", tt.told, got)
		}
	}
}
