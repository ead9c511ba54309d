package diagnose

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// machineFiles creates the root directory of a host whose configuration has one problem.
func machineFiles(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range map[string]string{
		"proc/self/mountinfo":        "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n",
		"proc/77/comm":               "sbd\n",
		"etc/libvirt/qemu.conf":      "#lock_manager = \"sanlock\"\nlock_manager = \"lockd\"\n",
		"etc/default/libvirt-guests": "ON_BOOT=ignore\n#ON_SHUTDOWN=suspend\nON_SHUTDOWN=shutdown\n",
		"run/systemd/system/x":       "",
		"usr/lib/systemd/system/multi-user.target.wants/haven-gate.service": "",
		"dev/watchdog0":        "",
		"etc/haven/haven.yaml": "cluster: prod-a\nhosts: {kvm-01: {address: 10.0.0.1}}\nnonsense: 1\n",
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(filepath.Join(root, "proc/77/fd"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/dev/watchdog0", filepath.Join(root, "proc/77/fd/4")); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestMachineFactsAreReadFromItsFiles(t *testing.T) {
	root := machineFiles(t)
	f, err := NewMachine(root).Examine(t.Context(), filepath.Join(root, "etc/haven/haven.yaml"), nil, "kvm-01")
	if err != nil {
		t.Fatal(err)
	}
	if want := (doctor.Boot{GateEnabled: haven.Yes, LibvirtGuestsEnabled: haven.No, OnShutdown: "shutdown", AutoShutdown: haven.No}); !reflect.DeepEqual(f.Boot, want) {
		t.Errorf("boot %+v, want %+v", f.Boot, want)
	}
	gate := filepath.Join(root, "usr/lib/systemd/system/haven-gate.service")
	if err := os.WriteFile(gate, []byte("[Unit]\nConditionPathExists=/var/lib/haven/taken-over.json\n[Service]\nExecStart=/usr/sbin/havend --boot-gate /var/lib/haven\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if m := NewMachine(root); m.unguardedDir("/var/lib/haven") != "" || m.unguardedDir("/srv/haven") != "/srv/haven" {
		t.Error("the boot gate's directory is misread")
	}
	drop := filepath.Join(gate+".d", "override.conf")
	for text, want := range map[string]string{
		"[Service]\nExecStart=\nExecStart=/usr/sbin/havend --boot-gate /srv/haven\n":                                                               "/srv/haven", // the old condition still applies
		"[Unit]\nConditionPathExists=\n[Service]\nExecStart=\nExecStart=/usr/sbin/havend --boot-gate /srv/haven\n":                                 "",
		"[Unit]\nConditionPathExists=\nConditionPathExists=/srv/haven/x\n[Service]\nExecStart=\nExecStart=/usr/sbin/havend --boot-gate /srv/haven": "",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(drop), 0o755), os.WriteFile(drop, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		if got := NewMachine(root).unguardedDir("/srv/haven"); got != want {
			t.Errorf("%q: unguarded is %q, want %q", text, got, want)
		}
	}
	if err := errors.Join(os.MkdirAll(filepath.Join(root, "etc/systemd/system"), 0o755), os.Symlink("/dev/null", filepath.Join(root, "etc/systemd/system/haven-gate.service"))); err != nil {
		t.Fatal(err)
	}
	if got := NewMachine(root).unitEnabled("haven-gate.service"); got != haven.No {
		t.Errorf("a unit that is masked is enabled: %s", got)
	}
	if f.lockManager != "lockd" || !strings.Contains(f.Mounts, "ext4") {
		t.Errorf("locks %q, mounts %q", f.lockManager, f.Mounts)
	}
	if !slices.Equal(f.Watchdog.Present, []string{"/dev/watchdog0"}) || !slices.Equal(f.Watchdog.Users, []string{"sbd (process 77)"}) {
		t.Errorf("watchdog %+v", f.Watchdog)
	}
	if !slices.ContainsFunc(f.Config.Problems, func(p doctor.Problem) bool { return strings.Contains(p.At, "haven.yaml:3: nonsense") }) {
		t.Errorf("problems %+v", f.Config.Problems)
	}
}

func TestWatchdogIsFoundUnderAnotherName(t *testing.T) {
	root := machineFiles(t)
	if err := os.Symlink("watchdog0", filepath.Join(root, "dev/haven-wdt")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "dev/null"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(root, "etc/watchdog"), 0o755); err != nil {
		t.Fatal(err)
	}
	for device, want := range map[string]bool{
		"/dev/haven-wdt": true, "/dev/haven-wtd": false, "/dev/null": false, "/etc/watchdog": false, "auto": false, "": false,
	} {
		file := filepath.Join(root, "etc/haven/haven.yaml")
		cfg := &config.Config{Hosts: map[haven.HostID]config.Host{"kvm-01": {Fencing: config.HostFencing{Watchdog: config.Watchdog{Device: device}}}}}
		f, err := NewMachine(root).Examine(t.Context(), file, cfg, "kvm-01")
		if err != nil || slices.Contains(f.Watchdog.Present, device) != want {
			t.Errorf("device %q: got %+v and error %v, want it present: %t", device, f.Watchdog, err, want)
		}
	}
}

// P8: a file that hangs blocks only one goroutine, however often the doctor runs, and each run ends at its
// timeout.
func TestHungFileBlocksOnlyOneReader(t *testing.T) {
	root := t.TempDir()
	path := filepath.Join(root, "haven.yaml")
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	m := NewMachine(root)
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if _, err := m.Examine(ctx, path, nil, "kvm-01"); err == nil || !strings.Contains(err.Error(), "a disk is not responding") {
			t.Errorf("got %v", err)
		}
		cancel()
	}
	if len(m.readToken) != 0 {
		t.Error("the hung read released its token")
	}
	// The one reader ends when the file answers.
	w, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	m.readToken <- <-m.readToken
}

func TestMachineFindsTransientNetworksAndDisabledUnits(t *testing.T) {
	root := t.TempDir()
	for _, name := range []string{
		"run/systemd/system/x", "etc/systemd/system/multi-user.target.wants/havend.service",
		"run/libvirt/network/default.xml", "etc/libvirt/qemu/networks/default.xml", "run/libvirt/network/lan.xml", "run/libvirt/network/default.pid",
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m := NewMachine(root)
	if got := m.transientNetworks(); !reflect.DeepEqual(got, []string{"lan"}) {
		t.Errorf("transient networks: %q", got)
	}
	if got := m.disabledUnits(haven.RoleHypervisor); !reflect.DeepEqual(got, []string{"haven-helper.service"}) {
		t.Errorf("disabled on a hypervisor: %q", got)
	}
	if got := m.disabledUnits(haven.RoleWitness); len(got) > 0 {
		t.Errorf("disabled on a witness: %q", got)
	}
}
