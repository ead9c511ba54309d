package helper

import (
	"fmt"
	"testing"

	"github.com/haven-ha/haven"
)

// P5: a list that may lack VMs is never marked as complete.
func TestPresent(t *testing.T) {
	const a, b, c = haven.VMID("a"), haven.VMID("b"), haven.VMID("c")
	tests := []struct {
		name     string
		inv      haven.Inventory
		want     string
		complete bool
	}{
		{"nothing", haven.Inventory{Complete: true}, "[]", true},
		{"running, shut off, a process", haven.Inventory{
			Complete: true, Processes: []haven.VMID{a, c},
			VMs: []haven.VMInfo{{ID: a, State: haven.VMRunning}, {ID: b, State: haven.VMShutOff}},
		}, "[a c]", true},
		{"incoming counts", haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: a, State: haven.VMIncoming}}}, "[a]", true},
		{"an unknown state", haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: a, State: haven.VMUnknown}}}, "[a]", false},
		{"not whole", haven.Inventory{VMs: []haven.VMInfo{{ID: a, State: haven.VMRunning}, {ID: b, State: haven.VMShutOff}}}, "[a]", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if ids, complete := presentVMs(tt.inv); fmt.Sprint(ids) != tt.want || complete != tt.complete {
				t.Errorf("present() = %v, %v, want %s, %v", ids, complete, tt.want, tt.complete)
			}
		})
	}
}
