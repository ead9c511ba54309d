package agent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// stubborn is a VM manager that does not let go of autostart.
type stubborn struct {
	vms.Hypervisor
	refused chan struct{}
}

func (s stubborn) SetAutostart(context.Context, haven.VMID, bool) error {
	select {
	case s.refused <- struct{}{}:
	default:
	}
	return errors.New("no")
}

// P1: a VM whose host would start it by itself is not protected. A crash of the host
// before autostart is off would start it there while another host runs it.
func TestNotProtectedBeforeItsStartIsTakenOver(t *testing.T) {
	for i, lets := range []bool{true, false} {
		d := partsWith(t, byte(81+i), 1)
		machine := world.New(func(string) {}).Add("kvm-01", 4096)
		d.Boot = machine.PowerOn()
		id, err := machine.UserStart(world.XML(respVM1, "vm1", 512))
		if err != nil {
			t.Fatal(err)
		}
		machine.Autostart(id, true)
		file := vms.TakenFile(filepath.Join(t.TempDir(), vms.TakenName))
		d.Hypervisor, d.Taken = machine.Hypervisor(), file
		refused := make(chan struct{})
		if !lets {
			d.Hypervisor = stubborn{machine.Hypervisor(), refused}
		}
		a := run(t, d)
		protected := func() (vm *ledger.VM) {
			a.ledger.View(func(s *ledger.State, _ ledger.Position) { vm = s.VMs[id] })
			return vm
		}
		if !lets {
			for range 2 { // asked again, and protected neither before nor after
				<-refused
				if protected() != nil {
					t.Error("it is protected, and its host starts it by itself")
				}
			}
			continue
		}
		eventually(t, "a protected VM", func() bool { return protected() != nil })
		inv := a.watch.Refresh(t.Context())
		if info, _ := inv.Find(id); info.Autostart || !protected().Autostart {
			t.Errorf("on the host %t, in the ledger %t: want off, and remembered", info.Autostart, protected().Autostart)
		}
		if all, err := file.Load(); err != nil || all[id] != (vms.Taken{Name: "vm1", Autostart: true, Here: true, Boot: d.Boot}) {
			t.Errorf("on disk: %+v, %v", all, err)
		}
		if _, err := a.vms.Definitions.ServeTakeOver(t.Context(), "kvm-02", peer.TakeOverRequest{VM: id}); !errors.Is(err, haven.ErrNotMaster) {
			t.Errorf("a host that does not lead took a VM's start over: %v", err)
		}
	}
}

// memory is a store that a test can look into.
type memory struct {
	all map[haven.VMID]vms.Taken
	err error
}

func (m *memory) Load() (map[haven.VMID]vms.Taken, error) { return maps.Clone(m.all), m.err }
func (m *memory) Save(all map[haven.VMID]vms.Taken) error {
	if m.err == nil {
		m.all = maps.Clone(all)
	}
	return m.err
}

// What a host started by itself is on disk before that changes; also when the agent
// died in between, or its user switched autostart on again.
func TestTakenIsRemembered(t *testing.T) {
	m := &memory{}
	info := haven.VMInfo{ID: respVM1, Name: "vm1", Autostart: true}
	asked := 0
	off := func() error {
		asked++
		if !m.all[respVM1].Autostart {
			t.Error("it is switched off, and nobody remembers that it was on")
		}
		return nil
	}
	m.err = errors.New("disk full")
	k := vms.NewTakings(m, "boot-1", slog.New(slog.DiscardHandler))
	if _, err := k.Take(t.Context(), info, haven.VMStanding{VM: respVM1, Here: true}, off); err == nil || asked != 0 {
		t.Errorf("on a disk that is full: %v, asked %d times", err, asked)
	}
	m.err = nil
	if _, err := k.Take(t.Context(), info, haven.VMStanding{VM: respVM1, Here: true}, off); err != nil || asked != 1 {
		t.Errorf("%v, asked %d times", err, asked)
	}
	info.Autostart = false
	k = vms.NewTakings(m, "boot-1", slog.New(slog.DiscardHandler)) // the agent's next life
	if was, err := k.Take(t.Context(), info, haven.VMStanding{VM: respVM1, Here: true}, off); err != nil || !was.Autostart || asked != 1 {
		t.Errorf("%+v, %v, asked %d times", was, err, asked)
	}
	// A VM that came from another host brings along what its users want.
	if was, err := k.Take(t.Context(), haven.VMInfo{ID: respVM2}, haven.VMStanding{VM: respVM2, Autostart: true}, off); err != nil || !was.Autostart {
		t.Errorf("%+v, %v", was, err)
	}
}

// Autostart is given back when masters do not tell of a VM any more, and not because
// one of them does not know yet what is on the host.
func TestGivenBackWhenUnprotected(t *testing.T) {
	begin := time.Now()
	whole := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: respVM1}}}
	hung := haven.Inventory{}
	told := []haven.VMStanding{{VM: respVM1}}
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
			k := vms.NewTakings(&memory{all: map[haven.VMID]vms.Taken{respVM1: {Autostart: true}}}, "boot-1", slog.New(slog.DiscardHandler))
			for _, ans := range answers {
				free, err := k.Unprotected(t.Context(), vms.Instructions{At: begin.Add(ans.after), Protected: ans.told}, ans.inv)
				if _, is := free[respVM1]; err != nil || is != ans.free {
					t.Errorf("after %s: %v, %v, want %t", ans.after, free, err, ans.free)
				}
			}
		})
	}
}

// A VM of another host is never given back to this one's VM manager: its next boot
// would start it a second time (P1). Nor is one that was this host's when it died: it
// was started elsewhere, and its protection may have ended there since.
func TestOnlyOwnVMsAreGivenBack(t *testing.T) {
	for i, tt := range []struct{ here, before, want bool }{{here: true, want: true}, {}, {here: true, before: true}} {
		d := partsWith(t, byte(83+i), 1)
		machine := world.New(func(string) {}).Add("kvm-01", 4096)
		d.Boot = machine.PowerOn()
		if _, err := machine.UserStart(world.XML(respVM1, "vm1", 512)); err != nil {
			t.Fatal(err)
		}
		told := d.Boot
		if tt.before {
			told = "an earlier one"
		}
		m := &memory{all: map[haven.VMID]vms.Taken{respVM1: {Name: "vm1", Autostart: true, Here: tt.here, Boot: told}}}
		d.Hypervisor, d.Taken = machine.Hypervisor(), m
		a, err := New(d)
		if err != nil {
			t.Fatal(err)
		}
		a.watch.Refresh(t.Context())
		for _, ago := range []time.Duration{vms.UnprotectedFor + time.Second, vms.UnprotectedFor / 2, 0} {
			a.vms.Definitions.GiveBack(t.Context(), vms.Instructions{At: time.Now().Add(-ago)})
		}
		inv := a.watch.Refresh(t.Context())
		if info, _ := inv.Find(respVM1); info.Autostart != tt.want || len(m.all) != 0 {
			t.Errorf("%+v: autostart is %t, remembered %v", tt, info.Autostart, m.all)
		}
		ctx, end := context.WithCancel(t.Context())
		end()
		_ = a.Run(ctx)
	}
}

// TestTakenFile: what is damaged is said to be, and never taken for nothing.
func TestTakenFile(t *testing.T) {
	f := vms.TakenFile(filepath.Join(t.TempDir(), vms.TakenName))
	if all, err := f.Load(); err != nil || len(all) != 0 {
		t.Errorf("%v, %v", all, err)
	}
	want := map[haven.VMID]vms.Taken{respVM1: {Name: "vm1", Autostart: true}}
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

// A witness has no VMs, and a VM that is not here cannot be taken over.
func TestTakeOverOfNothing(t *testing.T) {
	a := run(t, partsWith(t, 80, 1))
	if _, err := a.vms.Definitions.ServeTakeOver(t.Context(), a.d.Host, peer.TakeOverRequest{VM: respVM1}); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("%v", err)
	}
}
