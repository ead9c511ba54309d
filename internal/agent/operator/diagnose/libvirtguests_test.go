package diagnose

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestShutdownActionDefaultsToTheInstalledScript(t *testing.T) {
	const debian, upstream = "usr/lib/libvirt/libvirt-guests.sh", "usr/libexec/libvirt-guests.sh"
	const command = "case $1 in\n    shutdown)\n        ON_SHUTDOWN=\"shutdown\"\nesac\n"
	scripts := map[string]string{
		debian:   "initconfdir=\"/etc/default\"\nON_SHUTDOWN=\"shutdown\"\n. \"$initconfdir\"/libvirt-guests\n" + command,
		upstream: "ON_SHUTDOWN=\"suspend\"\n. \"$sysconfdir\"/sysconfig/libvirt-guests\n" + command,
	}
	for _, tt := range []struct{ script, dir, settings, want string }{
		{debian, "default", "#ON_SHUTDOWN=suspend\n", "shutdown"},
		{debian, "default", "ON_SHUTDOWN=suspend\n", "suspend"},
		{debian, "default", "ON_SHUTDOWN=\n", "suspend"},
		{upstream, "sysconfig", "", "suspend"},
		{upstream, "sysconfig", "export ON_SHUTDOWN='shutdown' # for Haven\n", "shutdown"},
		{upstream, "sysconfig", "ON_SHUTDOWN=poweroff\n", "suspend"},
		{upstream, "default", "ON_SHUTDOWN=shutdown\n", "suspend"},
	} {
		root := t.TempDir()
		for name, text := range map[string]string{tt.script: scripts[tt.script], "etc/" + tt.dir + "/libvirt-guests": tt.settings} {
			path := filepath.Join(root, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if got := NewMachine(root).onShutdown(); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestAutoShutdownIsReadFromQEMUConf(t *testing.T) {
	m := NewMachine(t.TempDir())
	want := func(conf string, want haven.Tri) {
		t.Helper()
		if got := m.autoShutdown(); got != want {
			t.Errorf("qemu.conf %s: got %v, want %v", conf, got, want)
		}
	}
	want("is missing", haven.No)

	path := m.path("etc/libvirt/qemu.conf")
	must.NoError(t, os.MkdirAll(path, 0o700))
	want("cannot be read", haven.Unknown)

	must.NoError(t, os.Remove(path))
	must.NoError(t, os.WriteFile(path, []byte(`auto_shutdown_try_shutdown = "all"`), 0o600))
	want("sets it", haven.Yes)
}
