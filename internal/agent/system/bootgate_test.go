package system

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// P1: at boot, neither libvirt nor libvirt-guests starts a protected VM, even if autostart was switched on again
// and no agent runs. Other VMs start as usual.
func TestBootGateKeepsProtectedVMsFromStarting(t *testing.T) {
	dir := t.TempDir()
	files := libvirt.BootFiles{Autostart: filepath.Join(dir, "autostart"), Guests: filepath.Join(dir, "libvirt-guests")}
	store := vms.AutostartFile(filepath.Join(dir, vms.AutostartFileName))
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(files.Autostart, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, id := range map[string]haven.VMID{"ours": gateVM1, "other": gateVM2} {
		write(filepath.Join(dir, name+".xml"), string(world.XML(id, name, 512)))
		if err := os.Symlink(filepath.Join(dir, name+".xml"), filepath.Join(files.Autostart, name+".xml")); err != nil {
			t.Fatal(err)
		}
	}
	write(files.Guests, "default "+string(gateVM1)+" "+string(gateVM2)+"\n")
	readBootFiles := func() (links []string, guests string) {
		t.Helper()
		entries, err := os.ReadDir(files.Autostart)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			links = append(links, e.Name())
		}
		list, err := os.ReadFile(files.Guests)
		if err != nil {
			t.Fatal(err)
		}
		return links, string(list)
	}

	// Without a record no VM is protected. A damaged record is an error.
	var out strings.Builder
	if err := BootGate(dir, files, &out); err != nil {
		t.Error(err)
	}
	write(string(store), "{")
	if err := BootGate(dir, files, &out); err == nil {
		t.Error("a damaged record passes")
	}
	// A record of a lost autostart blocks no start.
	if err := store.Save(map[haven.VMID]vms.AutostartRecord{gateVM1: {Name: "ours", Autostart: true, Lost: true}}); err != nil {
		t.Fatal(err)
	}
	if err := BootGate(dir, files, &out); err != nil {
		t.Error(err)
	}
	if links, guests := readBootFiles(); len(links) != 2 || !strings.Contains(guests, string(gateVM1)) || out.Len() > 0 {
		t.Errorf("the boot files changed: %v, %q, %s", links, guests, out.String())
	}

	if err := store.Save(map[haven.VMID]vms.AutostartRecord{gateVM1: {Name: "ours", Here: true}}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := BootGate(dir, files, &out); err != nil {
			t.Error(err)
		}
		if links, guests := readBootFiles(); len(links) != 1 || links[0] != "other.xml" || guests != "default "+string(gateVM2)+"\n" {
			t.Errorf("%v, %q", links, guests)
		}
	}
	if n := strings.Count(out.String(), "ours is protected"); n != 2 {
		t.Errorf("reported %d times: %s", n, out.String())
	}
	if _, err := os.Stat(filepath.Join(dir, "ours.xml")); err != nil {
		t.Error("its definition is gone:", err)
	}
	if all, err := store.Load(); err != nil || !all[gateVM1].Autostart {
		t.Errorf("the record does not show that autostart was on again: %v, %v", all, err)
	}
}

// A host that leaves Haven restores autostart for its own VMs only. A VM for which that fails stays in the record.
func TestRestoreAllAutostartCoversOnlyOwnVMs(t *testing.T) {
	const third, fourth haven.VMID = "00000000-0000-4000-8000-000000000003", "00000000-0000-4000-8000-000000000004"
	m := &memoryAutostartStore{all: map[haven.VMID]vms.AutostartRecord{
		gateVM1: {Name: "vm1", Autostart: true, Here: true, Boot: "b2"}, gateVM2: {Name: "vm2", Autostart: true}, third: {Name: "vm3", Here: true, Boot: "b2"},
		fourth: {Name: "vm4", Autostart: true, Here: true, Boot: "b1"}, // the host died, and it may have been started elsewhere (P1)
	}}
	var on []haven.VMID
	fails := errors.New("libvirtd is down")
	set := func(_ context.Context, id haven.VMID, _ bool) error {
		if fails == nil {
			on = append(on, id)
		}
		return fails
	}
	var out strings.Builder
	if err := restoreAllAutostart(t.Context(), m, "b2", set, &out); !errors.Is(err, fails) || len(m.all) != 1 || !m.all[gateVM1].Autostart {
		t.Errorf("%v, left %v", err, m.all)
	}
	fails = nil
	if err := restoreAllAutostart(t.Context(), m, "b2", set, &out); err != nil || len(m.all) != 0 || len(on) != 1 || on[0] != gateVM1 {
		t.Errorf("%v, left %v, switched on %v", err, m.all, on)
	}
	if !strings.Contains(out.String(), "vm2 belongs to another host") || !strings.Contains(out.String(), "vm4 may have moved to another host") {
		t.Error(out.String())
	}
}

const (
	gateVM1 haven.VMID = "00000000-0000-4000-8000-000000000001"
	gateVM2 haven.VMID = "00000000-0000-4000-8000-000000000002"
)

type memoryAutostartStore struct {
	all map[haven.VMID]vms.AutostartRecord
}

func (m *memoryAutostartStore) Load() (map[haven.VMID]vms.AutostartRecord, error) {
	return maps.Clone(m.all), nil
}

func (m *memoryAutostartStore) Save(all map[haven.VMID]vms.AutostartRecord) error {
	m.all = maps.Clone(all)
	return nil
}

// P1 and P12: the agent starts a recorded VM in libvirt's place, but only one that libvirt would have started.
func TestBootGateDefersRecordedVMs(t *testing.T) {
	for onBoot, resumed := range map[string]bool{"start": true, "ignore": false} {
		dir := t.TempDir()
		files := libvirt.BootFiles{Autostart: filepath.Join(dir, "autostart"), Guests: filepath.Join(dir, "libvirt-guests"), Root: dir}
		store := vms.AutostartFile(filepath.Join(dir, vms.AutostartFileName))
		recorded := vms.AutostartRecord{Name: "lab", Here: true, Recorded: true}
		err := errors.Join(
			os.Mkdir(files.Autostart, 0o700),
			os.MkdirAll(filepath.Join(dir, "etc/default"), 0o700),
			os.WriteFile(filepath.Join(dir, "etc/default/libvirt-guests"), []byte("ON_BOOT="+onBoot+"\n"), 0o600),
			os.WriteFile(filepath.Join(files.Autostart, "lab.xml"), world.XML(gateVM1, "lab", 512), 0o600),
			os.WriteFile(files.Guests, []byte("default "+gateVM2+"\n"), 0o600),
			store.Save(map[haven.VMID]vms.AutostartRecord{gateVM1: recorded, gateVM2: recorded}),
		)
		if err := errors.Join(err, BootGate(dir, files, io.Discard)); err != nil {
			t.Fatal(err)
		}
		all, err := store.Load()
		if autostarted := all[gateVM1]; err != nil || !autostarted.Deferred || !autostarted.Autostart {
			t.Errorf("ON_BOOT=%s: the VM with autostart has the record %+v, %v", onBoot, autostarted, err)
		}
		if ran := all[gateVM2]; ran.Deferred != resumed || ran.Autostart {
			t.Errorf("ON_BOOT=%s: the VM that ran at the shutdown has the record %+v", onBoot, ran)
		}
		links, _ := files.Autostarted()
		left, _ := files.GuestsToStart()
		if len(links)+len(left) > 0 || BootGateBlocks(dir, gateVM1) {
			t.Errorf("ON_BOOT=%s: libvirt would start %v and %v, or a start by hand is blocked", onBoot, links, left)
		}
	}
}
