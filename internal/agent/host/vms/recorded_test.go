package vms

import (
	"log/slog"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestBootGateListsOnlyRecordedVMsThatMayRunElsewhere(t *testing.T) {
	store := &memoryAutostartStore{}
	k := newTakeovers(store, "boot-1", slog.New(slog.DiscardHandler))
	recorded := []peer.RecordedVM{{VM: vm1, Name: "shared", MayRunElsewhere: true}, {VM: vm2, Name: "local"}}
	must.NoError(t, k.addRecorded(t.Context(), recorded))
	if was := store.all[vm1]; len(store.all) != 1 || !was.Recorded || was.Protected() || was.OwnedInBoot("boot-1") {
		t.Fatalf("saved %+v", store.all)
	}

	recorded[0].EndedBoots = peer.EndedBoots{"dead-1"}
	must.NoError(t, k.addRecorded(t.Context(), recorded))
	if was := store.all[vm1]; was.EndedBoots != recorded[0].EndedBoots {
		t.Errorf("saved %+v after a takeover", was)
	}

	now := time.Now()
	freedAfter := func(recorded []peer.RecordedVM) (free map[haven.VMID]AutostartRecord) {
		for range 15 {
			now = now.Add(time.Second)
			free = must.Value(k.unprotected(t.Context(), instructions{At: now, recorded: recorded}, haven.Inventory{Complete: true}))(t)
		}
		return free
	}
	if free := freedAfter(recorded); len(free) > 0 {
		t.Errorf("a VM that the master lists leaves the list: %+v", free)
	}
	if free := freedAfter(nil); len(free) != 1 {
		t.Errorf("a VM that the master no longer lists stays on the list: %+v", free)
	}
}

// P1: a VM that was started elsewhere meanwhile is not started here, and keeps its autostart off.
func TestDeferredStartEndsWhenTheVMHasMoved(t *testing.T) {
	deferred := AutostartRecord{Name: "lab", Here: true, Recorded: true, Deferred: true, Autostart: true}
	store := &memoryAutostartStore{all: map[haven.VMID]AutostartRecord{vm1: deferred, vm2: deferred}}
	k := newTakeovers(store, "boot-2", slog.New(slog.DiscardHandler))
	must.Value(k.Take(t.Context(), haven.VMInfo{ID: vm1, Name: "lab"}, haven.VMAssignment{VM: vm1}, nil))(t)
	if left := must.Value(k.deferred(t.Context()))(t); len(left) != 1 || left[vm2] != deferred {
		t.Errorf("still deferred: %+v", left)
	}
	mayStart := func(id haven.VMID) bool { return must.Value(k.endDeferral(t.Context(), id))(t) }
	if moved, stayed, again := mayStart(vm1), mayStart(vm2), mayStart(vm2); moved || !stayed || again {
		t.Errorf("may start: the VM that has moved %t, the other %t, and again %t", moved, stayed, again)
	}
	if moved := store.all[vm1]; !moved.Protected() || moved.Here {
		t.Errorf("the VM that has moved has the record %+v", moved)
	}
	if stayed := store.all[vm2]; !stayed.Recorded || stayed.Deferred || stayed.Autostart {
		t.Errorf("the VM that has stayed has the record %+v", stayed)
	}
}
