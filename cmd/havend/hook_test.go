package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/daemon/service"
)

// P1: other hosts rely on the guard of a host whose agent cannot start.
func TestHookRefusesWithBrokenConfig(t *testing.T) {
	const db = "11111111-2222-4333-8444-555555555555"
	const xml = `<domain type='kvm'><name>db</name><uuid>` + db + `</uuid><memory>1024</memory><os><type>hvm</type></os></domain>`
	data := t.TempDir()
	old := t.TempDir()
	if err := hook.DirIn(old).Save(hook.GuardState{Mode: config.GuardOff}); err != nil {
		t.Fatal(err)
	}
	write := func(text string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(text), 0o600) }
	}
	for name, breakFile := range map[string]func(path string) error{
		"no YAML":       write("a: [\ndata_dir: " + data + " # here\n"),
		"misspelt key":  write("data_dri: " + data),
		"wrong value":   write("data_dir: " + data + "x"),
		"old directory": write("data_dir: " + old),
		"empty":         write(""),
		"missing":       os.Remove,
		"unreadable":    func(path string) error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o700)) },
	} {
		path := filepath.Join(t.TempDir(), "haven.yaml")
		saved := hook.GuardState{Socket: filepath.Join(data, "none"), Mode: config.GuardEnforce, Protected: []haven.VMID{db}}
		if err := errors.Join(write("data_dir: "+data)(path), config.SaveDataDir(path, data), hook.DirIn(data).Save(saved), breakFile(path)); err != nil {
			t.Fatal(err)
		}
		if code := runHook("prepare", path, strings.NewReader(xml), io.Discard); code != hook.ExitRefused {
			t.Errorf("%s: the hook exits with %d", name, code)
		}
		if err := allowStart(path, db, "test", io.Discard); err != nil || runHook("prepare", path, strings.NewReader(xml), io.Discard) != exitOK {
			t.Errorf("%s: the override does not work: %v", name, err)
		}
	}
}

func TestBootGateUnitNeedsNoConfig(t *testing.T) {
	unit, err := os.ReadFile("../../packaging/haven-gate.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, dependency := range []string{"/etc/haven", "havend.service", "haven-helper.service", "haven-unfence.service"} {
		if strings.Contains(string(unit), dependency) {
			t.Errorf("the unit names %s", dependency)
		}
	}
}

// P1, P12: a removed host starts its own VMs, but none that the cluster may have restarted.
func TestRemovedHostRefusesTheClustersVMs(t *testing.T) {
	const db = "11111111-2222-4333-8444-555555555555"
	const xml = `<domain type='kvm'><name>db</name><uuid>` + db + `</uuid><memory>1024</memory><os><type>hvm</type></os></domain>`
	held := map[haven.VMID]vms.AutostartRecord{db: {Name: "db", Here: true, Boot: "old"}}
	for name, tt := range map[string]struct {
		saved hook.GuardState
		taken map[haven.VMID]vms.AutostartRecord
		want  int
	}{
		"removed while dead":      {hook.GuardState{Mode: config.GuardEnforce, Protected: []haven.VMID{db}}, held, hook.ExitRefused},
		"the guard only warned":   {hook.GuardState{Mode: config.GuardWarn, Protected: []haven.VMID{db}}, held, hook.ExitRefused},
		"the guard was off":       {hook.GuardState{Mode: config.GuardOff, Protected: []haven.VMID{db}}, held, exitOK},
		"forgotten with the host": {hook.GuardState{Mode: config.GuardEnforce, Protected: []haven.VMID{db}}, nil, exitOK},
		"unprotected":             {hook.GuardState{Mode: config.GuardEnforce}, held, exitOK},
	} {
		data, path := t.TempDir(), filepath.Join(t.TempDir(), "haven.yaml")
		taken := vms.AutostartFile(filepath.Join(data, vms.AutostartFileName))
		if err := errors.Join(config.SaveDataDir(path, data), hook.DirIn(data).Save(tt.saved), taken.Save(tt.taken), service.MarkRemoved(data, "prod")); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if code := runHook("prepare", path, strings.NewReader(xml), &out); code != tt.want || code != exitOK && !strings.Contains(out.String(), "was removed") {
			t.Errorf("%s: the hook exits with %d: %s", name, code, &out)
		}
		if err := allowStart(path, db, "test", io.Discard); err != nil || runHook("prepare", path, strings.NewReader(xml), io.Discard) != exitOK {
			t.Errorf("%s: the override does not work: %v", name, err)
		}
	}
}
