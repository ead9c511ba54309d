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

// memory is a store that a test can look into.
type memory struct {
	all map[haven.VMID]AutostartRecord
	err error
}

func (m *memory) Load() (map[haven.VMID]AutostartRecord, error) { return maps.Clone(m.all), m.err }

func (m *memory) Save(all map[haven.VMID]AutostartRecord) error {
	if m.err == nil {
		m.all = maps.Clone(all)
	}
	return m.err
}

// What a host started by itself is on disk before that changes; also when the agent
// died in between, or its user switched autostart on again.
func TestTakenIsRemembered(t *testing.T) {
	m := &memory{}
	info := haven.VMInfo{ID: vm1, Name: "vm1", Autostart: true}
	asked := 0
	off := func() error {
		asked++
		if !m.all[vm1].Autostart {
			t.Error("it is switched off, and nobody remembers that it was on")
		}
		return nil
	}
	m.err = errors.New("disk full")
	k := newTakeovers(m, "boot-1", slog.New(slog.DiscardHandler))
	if _, err := k.Take(t.Context(), info, haven.VMStanding{VM: vm1, Here: true}, off); err == nil || asked != 0 {
		t.Errorf("on a disk that is full: %v, asked %d times", err, asked)
	}
	m.err = nil
	if _, err := k.Take(t.Context(), info, haven.VMStanding{VM: vm1, Here: true}, off); err != nil || asked != 1 {
		t.Errorf("%v, asked %d times", err, asked)
	}
	info.Autostart = false
	k = newTakeovers(m, "boot-1", slog.New(slog.DiscardHandler)) // the agent's next life
	if was, err := k.Take(t.Context(), info, haven.VMStanding{VM: vm1, Here: true}, off); err != nil || !was.Autostart || asked != 1 {
		t.Errorf("%+v, %v, asked %d times", was, err, asked)
	}
	// A VM that came from another host brings along what its users want.
	if was, err := k.Take(t.Context(), haven.VMInfo{ID: vm2}, haven.VMStanding{VM: vm2, Autostart: true}, off); err != nil || !was.Autostart {
		t.Errorf("%+v, %v", was, err)
	}
}

// Autostart is given back when masters do not tell of a VM any more, and not because
// one of them does not know yet what is on the host.
func TestGivenBackWhenUnprotected(t *testing.T) {
	begin := time.Now()
	whole := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: vm1}}}
	hung := haven.Inventory{}
	told := []haven.VMStanding{{VM: vm1}}
	type answer struct {
		after time.Duration
		told  []haven.VMStanding
		inv   haven.Inventory
		free  bool
	}
	for name, answers := range map[string][]answer{
		"protected":                     {{0, told, whole, false}, {9 * time.Second, told, whole, false}, {18 * time.Second, told, whole, false}},
		"unprotected":                   {{0, told, whole, false}, {time.Second, nil, whole, false}, {6 * time.Second, nil, whole, false}, {12 * time.Second, nil, whole, true}},
		"protected anew":                {{0, nil, whole, false}, {6 * time.Second, told, whole, false}, {12 * time.Second, nil, whole, false}},
		"no master for an hour":         {{0, nil, whole, false}, {time.Hour, nil, whole, false}, {time.Hour + time.Second, nil, whole, false}},
		"the VM manager does not tell":  {{0, nil, whole, false}, {6 * time.Second, nil, hung, false}, {12 * time.Second, nil, whole, false}},
		"undefined, and known as such ": {{0, nil, haven.Inventory{Complete: true}, false}, {9 * time.Second, nil, haven.Inventory{Complete: true}, false}, {11 * time.Second, nil, haven.Inventory{Complete: true}, true}},
	} {
		t.Run(name, func(t *testing.T) {
			k := newTakeovers(&memory{all: map[haven.VMID]AutostartRecord{vm1: {Autostart: true}}}, "boot-1", slog.New(slog.DiscardHandler))
			for _, ans := range answers {
				free, err := k.unprotected(t.Context(), instructions{At: begin.Add(ans.after), Protected: ans.told}, ans.inv)
				if _, is := free[vm1]; err != nil || is != ans.free {
					t.Errorf("after %s: %v, %v, want %t", ans.after, free, err, ans.free)
				}
			}
		})
	}
}

// TestTakenFile: what is damaged is said to be, and never taken for nothing.
func TestTakenFile(t *testing.T) {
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
