package libvirt

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestSetAsideDeletesNothingOnSharedStorage(t *testing.T) {
	for _, tt := range []struct {
		dir                   string // it is a link to the NAS
		snapshot, saved, kept bool
	}{
		{dir: "definitions", kept: true},
		{dir: "snapshot", snapshot: true, kept: true},
		{dir: "snapshot", saved: true},
		{dir: "save", saved: true, kept: true},
		{dir: "save", snapshot: true},
		{dir: "nvram", snapshot: true, saved: true},
	} {
		f, root := libvirttest.NewFake(t, libvirttest.ShutOff(1)), t.TempDir()
		f.Domains[0].Autostart = true
		at := func(name string) string { return filepath.Join(root, name) }
		mounts := "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:40 / " + at("nas") + " rw - nfs4 nas:/export rw\n"
		err := errors.Join(
			os.Mkdir(at("nas"), 0o700), os.Symlink("nas", at(tt.dir)), os.MkdirAll(at("save"), 0o700),
			os.Mkdir(at("self"), 0o700), os.WriteFile(at("self/mountinfo"), []byte(mounts), 0o600))
		if tt.saved {
			err = errors.Join(err, os.WriteFile(at("save/vm1.save"), nil, 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		if tt.snapshot {
			giveSnapshots(f, "before")
		}
		c := New(Options{Socket: f.Socket, ProcRoot: root, ConfigDir: at("definitions"), SaveDir: at("save")})
		t.Cleanup(c.Close)
		err = c.SetAside(t.Context(), libvirttest.VMNumber(1), at("aside"))
		if !tt.kept {
			if err != nil || len(f.Domains) != 0 {
				t.Errorf("%+v: SetAside() = %v, and %d definitions are left", tt, err, len(f.Domains))
			}
			continue
		}
		if !errors.Is(err, ErrKept) || !strings.Contains(err.Error(), at(tt.dir)+" is on shared storage") {
			t.Fatalf("%+v: SetAside() = %v", tt, err)
		}
		if f.Count(libvirttest.ProcUndefine) != 0 || f.Domains[0].Autostart {
			t.Errorf("%+v: undefined %d times, autostart %v", tt, f.Count(libvirttest.ProcUndefine), f.Domains[0].Autostart)
		}
		if _, err := os.Stat(at("aside")); err == nil && !tt.snapshot {
			t.Errorf("%+v: a backup was written before the refusal", tt)
		}
		if _, err := os.Stat(at("save/vm1.save")); tt.saved && err != nil {
			t.Errorf("%+v: the saved memory is gone: %v", tt, err)
		}
	}
}

func TestDefinitionInAnExportedDirectoryIsKept(t *testing.T) {
	f, root := libvirttest.NewFake(t, libvirttest.ShutOff(1)), t.TempDir()
	table := filepath.Join(root, "self/root/var/lib/nfs/etab")
	err := errors.Join(os.MkdirAll(filepath.Dir(table), 0o700), os.WriteFile(table, []byte(root+"/export\t10.0.0.0/24(rw,sync)\n"), 0o600),
		os.WriteFile(filepath.Join(root, "self/mountinfo"), []byte("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	c := New(Options{Socket: f.Socket, ProcRoot: root, ConfigDir: filepath.Join(root, "export/qemu"), SaveDir: filepath.Join(root, "save")})
	t.Cleanup(c.Close)
	err = c.SetAside(t.Context(), libvirttest.VMNumber(1), filepath.Join(root, "aside"))
	if !errors.Is(err, ErrKept) || !strings.Contains(err.Error(), "which this host exports") || f.Count(libvirttest.ProcUndefine) != 0 {
		t.Errorf("SetAside() = %v, after %d calls to undefine", err, f.Count(libvirttest.ProcUndefine))
	}
}
