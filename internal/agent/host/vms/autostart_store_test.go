package vms

import (
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// memoryAutostartStore is an autostart store in memory. Every call fails with err, if that is set.
type memoryAutostartStore struct {
	all map[haven.VMID]AutostartRecord
	err error
}

func (m *memoryAutostartStore) Load() (map[haven.VMID]AutostartRecord, error) {
	return maps.Clone(m.all), m.err
}

func (m *memoryAutostartStore) Save(all map[haven.VMID]AutostartRecord) error {
	if m.err == nil {
		m.all = maps.Clone(all)
	}
	return m.err
}

// The autostart flag is saved before it is switched off, and the record survives a restart of the agent.
func TestAutostartIsSavedBeforeItIsDisabled(t *testing.T) {
	m := &memoryAutostartStore{}
	info := haven.VMInfo{ID: vm1, Name: "vm1", Autostart: true}
	calls := 0
	disable := func() error {
		calls++
		if !m.all[vm1].Autostart {
			t.Error("autostart is disabled before it is saved")
		}
		return nil
	}
	m.err = errors.New("disk full")
	k := newTakeovers(m, "boot-1", slog.New(slog.DiscardHandler))
	if _, err := k.Take(t.Context(), info, haven.VMAssignment{VM: vm1, Here: true}, disable); err == nil || calls != 0 {
		t.Errorf("on a disk that is full: %v, disabled %d times", err, calls)
	}
	m.err = nil
	if _, err := k.Take(t.Context(), info, haven.VMAssignment{VM: vm1, Here: true}, disable); err != nil || calls != 1 {
		t.Errorf("%v, disabled %d times", err, calls)
	}
	info.Autostart = false
	k = newTakeovers(m, "boot-1", slog.New(slog.DiscardHandler)) // The agent restarts.
	if was, err := k.Take(t.Context(), info, haven.VMAssignment{VM: vm1, Here: true}, disable); err != nil || !was.Autostart || calls != 1 {
		t.Errorf("%+v, %v, disabled %d times", was, err, calls)
	}
	// A VM that came from another host keeps the autostart flag that the ledger has.
	if was, err := k.Take(t.Context(), haven.VMInfo{ID: vm2}, haven.VMAssignment{VM: vm2, Autostart: true}, disable); err != nil || !was.Autostart {
		t.Errorf("%+v, %v", was, err)
	}
}

// Autostart is restored once the master has not listed the VM as protected for a while, but not if the master may
// merely lack the host's inventory.
func TestAutostartIsRestoredWhenVMStaysUnprotected(t *testing.T) {
	begin := time.Now()
	complete := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: vm1}}}
	hung := haven.Inventory{}
	protected := []haven.VMAssignment{{VM: vm1}}
	type answer struct {
		after     time.Duration
		protected []haven.VMAssignment
		inv       haven.Inventory
		released  bool
	}
	for name, answers := range map[string][]answer{
		"protected":             {{0, protected, complete, false}, {9 * time.Second, protected, complete, false}, {18 * time.Second, protected, complete, false}},
		"unprotected":           {{0, protected, complete, false}, {time.Second, nil, complete, false}, {6 * time.Second, nil, complete, false}, {12 * time.Second, nil, complete, true}},
		"protected again":       {{0, nil, complete, false}, {6 * time.Second, protected, complete, false}, {12 * time.Second, nil, complete, false}},
		"no master for an hour": {{0, nil, complete, false}, {time.Hour, nil, complete, false}, {time.Hour + time.Second, nil, complete, false}},
		"the VM manager hangs":  {{0, nil, complete, false}, {6 * time.Second, nil, hung, false}, {12 * time.Second, nil, complete, false}},
		"the VM is undefined":   {{0, nil, haven.Inventory{Complete: true}, false}, {9 * time.Second, nil, haven.Inventory{Complete: true}, false}, {11 * time.Second, nil, haven.Inventory{Complete: true}, true}},
	} {
		t.Run(name, func(t *testing.T) {
			k := newTakeovers(&memoryAutostartStore{all: map[haven.VMID]AutostartRecord{vm1: {Autostart: true}}}, "boot-1", slog.New(slog.DiscardHandler))
			for _, ans := range answers {
				released, err := k.unprotected(t.Context(), instructions{At: begin.Add(ans.after), Protected: ans.protected}, ans.inv)
				if _, is := released[vm1]; err != nil || is != ans.released {
					t.Errorf("after %s: %v, %v, want %t", ans.after, released, err, ans.released)
				}
			}
		})
	}
}

// A damaged file is an error, and never counts as empty.
func TestAutostartFileRoundTripsAndRejectsDamage(t *testing.T) {
	f := AutostartFile(filepath.Join(t.TempDir(), AutostartFileName))
	if all, err := f.Load(); err != nil || len(all) != 0 {
		t.Errorf("%v, %v", all, err)
	}
	want := map[haven.VMID]AutostartRecord{vm1: {Name: "vm1", Autostart: true}}
	if err := f.Save(want); err != nil {
		t.Fatal(err)
	}
	if all, err := f.Load(); err != nil || !maps.Equal(all, want) {
		t.Errorf("%v, %v", all, err)
	}
	for _, text := range []string{"", "{", `{"version":2}`} {
		if err := os.WriteFile(string(f), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if all, err := f.Load(); err == nil {
			t.Errorf("%q: %v", text, all)
		}
	}
}
