package vms

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

// P1: a VM is gone only if it is shut off, has no process, and no storage hangs.
func TestVMIsGoneOnlyWithoutProcessAndHungStorage(t *testing.T) {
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
		{"it still runs", inv(true, haven.VMRunning, vm1), "", haven.No},
		{"its state is unknown", inv(true, haven.VMUnknown), "", haven.Unknown},
		{"the inventory is incomplete", inv(false, haven.VMShutOff), "", haven.Unknown},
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
func TestStorageIsLostOnlyIfEveryStoreFails(t *testing.T) {
	store := func(readBack, readable haven.Tri, hung time.Duration) storagebeat.Snapshot {
		return storagebeat.Snapshot{Store: "nfs", Health: storagebeat.Health{OwnReadBack: readBack, Readable: readable, HungFor: hung}}
	}
	works, fails, hangs := store(haven.Yes, haven.Yes, 0), store(haven.Unknown, haven.No, 0), store(haven.Unknown, haven.Unknown, time.Minute)
	noReadBack, unread := store(haven.No, haven.Yes, 0), store(haven.Unknown, haven.Unknown, 0)
	tests := []struct {
		name  string
		snaps []storagebeat.Snapshot
		lost  bool
	}{
		{"no store", nil, false},
		{"it works", []storagebeat.Snapshot{works}, false},
		{"it fails", []storagebeat.Snapshot{fails}, true},
		{"it hangs", []storagebeat.Snapshot{hangs}, true},
		{"its own heartbeat is not read back", []storagebeat.Snapshot{noReadBack}, true},
		{"not read yet", []storagebeat.Snapshot{unread}, false},
		{"one fails, one works", []storagebeat.Snapshot{fails, works}, false},
		{"one fails, the other is unknown", []storagebeat.Snapshot{fails, unread}, false},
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
