package vms

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// P1: gone means shut off, no process, and no storage that hangs.
func TestGoneAnswer(t *testing.T) {
	inv := func(complete bool, state haven.VMState, processes ...haven.VMID) haven.Inventory {
		return haven.Inventory{Complete: complete, VMs: []haven.VMInfo{{ID: vm1, State: state}}, Processes: processes, Why: "because"}
	}
	tests := []struct {
		name string
		inv  haven.Inventory
		hung string
		want haven.Tri
	}{
		{"gone", inv(true, haven.VMShutOff), "", haven.Yes},
		{"gone, and another VM's process", inv(true, haven.VMShutOff, vm2), "", haven.Yes},
		{"its process is left", inv(true, haven.VMShutOff, vm1), "", haven.No},
		{"it runs on", inv(true, haven.VMRunning, vm1), "", haven.No},
		{"the VM manager does not say", inv(true, haven.VMUnknown), "", haven.Unknown},
		{"not read whole", inv(false, haven.VMShutOff), "", haven.Unknown},
		{"storage hangs", inv(true, haven.VMShutOff), "nfs1", haven.Unknown},
		{"storage hangs, and its process is left", inv(true, haven.VMShutOff, vm1), "nfs1", haven.No},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := goneAnswer(tt.inv, vm1, tt.hung); got.Gone != tt.want || got.Detail == "" {
				t.Errorf("%+v, want %s", got, tt.want)
			}
		})
	}
}

// P4, P5: a host stops VMs for lost storage only if it knows itself that every
// store is lost. Not knowing is not enough.
func TestStorageNotLost(t *testing.T) {
	store := func(back, readable haven.Tri, hung time.Duration) storagebeat.Snapshot {
		return storagebeat.Snapshot{Store: "nfs", Health: storagebeat.Health{OwnReadBack: back, Readable: readable, HungFor: hung}}
	}
	works, fails, hangs := store(haven.Yes, haven.Yes, 0), store(haven.Unknown, haven.No, 0), store(haven.Unknown, haven.Unknown, time.Minute)
	still, unread := store(haven.No, haven.Yes, 0), store(haven.Unknown, haven.Unknown, 0)
	tests := []struct {
		name  string
		snaps []storagebeat.Snapshot
		lost  bool
	}{
		{"no store", nil, false},
		{"it works", []storagebeat.Snapshot{works}, false},
		{"it fails", []storagebeat.Snapshot{fails}, true},
		{"it hangs", []storagebeat.Snapshot{hangs}, true},
		{"own beat is not there", []storagebeat.Snapshot{still}, true},
		{"not read yet", []storagebeat.Snapshot{unread}, false},
		{"one fails, one works", []storagebeat.Snapshot{fails, works}, false},
		{"one fails, of the other nothing is known", []storagebeat.Snapshot{fails, unread}, false},
		{"one fails, one hangs", []storagebeat.Snapshot{fails, hangs}, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if why := storageNotLost(tt.snaps); (why == "") != tt.lost {
				t.Errorf("%q, want lost %t", why, tt.lost)
			}
		})
	}
}
