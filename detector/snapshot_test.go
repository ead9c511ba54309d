package detector

import (
	"encoding/json"
	"reflect"
	"testing"
)

// TestRestoredMachineAgrees guards recordings (P9): a Machine restored through JSON gives the same results
// as the original.
func TestRestoredMachineAgrees(t *testing.T) {
	n := uint64(500)
	if testing.Short() {
		n = 100
	}
	for seed := range n {
		h := newHistory(seed + 7<<40)
		m, err := New(h.cfg)
		if err != nil {
			t.Fatal(err)
		}
		var reference *Machine
		cut := 1 + h.r.IntN(40)
		for k := range 60 {
			r := h.next()
			if k == cut {
				data, err := json.Marshal(m.Snapshot())
				if err != nil {
					t.Fatal(err)
				}
				var s Snapshot
				if err := json.Unmarshal(data, &s); err != nil {
					t.Fatal(err)
				}
				if reference, err = Restore(h.cfg, s); err != nil {
					t.Fatal(err)
				}
			}
			want := m.Step(r.now, r.in)
			if reference == nil {
				continue
			}
			if got := reference.Step(r.now, r.in); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: step %d after a snapshot at %d\n got %+v\nwant %+v", seed, k, cut, got, want)
			}
			if got, want := reference.Snapshot(), m.Snapshot(); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: memory after step %d\n got %+v\nwant %+v", seed, k, got, want)
			}
		}
	}
}

// TestSnapshotHasEveryField fails when a Machine gains state. Add the field to Snapshot, or list it here.
func TestSnapshotHasEveryField(t *testing.T) {
	for _, tt := range []struct {
		name         string
		state, saved any
		transient    []string // fields that keep nothing between steps
	}{
		{"machine", Machine{}, Snapshot{}, []string{"cfg", "steps", "reliable", "stores", "view"}},
		{"host", hostState{}, HostSnapshot{Host: "its key"}, []string{"seenAt"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			state, saved := reflect.TypeOf(tt.state), reflect.TypeOf(tt.saved).NumField()
			if tt.name == "host" {
				saved-- // its name is the key of the map
			}
			if got := state.NumField() - len(tt.transient); got != saved {
				t.Errorf("%s has %d fields to save, the snapshot has %d", state, got, saved)
			}
		})
	}
}
