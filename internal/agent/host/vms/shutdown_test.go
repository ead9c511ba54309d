package vms

import (
	"testing"

	"github.com/haven-ha/haven"
)

// A VM that stays with its host does not delay the host's shutdown.
func TestShutdownWaitsOnlyForMovableVMs(t *testing.T) {
	inv := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "x", State: haven.VMRunning}, {ID: "y", State: haven.VMShutOff}}}
	for _, tt := range []struct {
		assignments []haven.VMAssignment
		want        bool
	}{
		{nil, false},
		{[]haven.VMAssignment{{VM: "x", Here: true}}, true},
		{[]haven.VMAssignment{{VM: "x", Here: true, Stays: true}, {VM: "y", Here: true}}, false},
	} {
		p := newParts(Deps{})
		p.Definitions.protected.Store(&tt.assignments)
		if got := p.Responses.hasMovable(inv); got != tt.want {
			t.Errorf("%+v: waits %t", tt.assignments, got)
		}
	}
}
