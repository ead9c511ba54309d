package diagnose

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

func TestLockWaitDependsOnStorageAndLockManager(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("proc/self/mountinfo", "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:40 / "+root+"/v4 rw - nfs4 f:/a rw,vers=4.2\n31 22 0:41 / /v3 rw - nfs f:/b rw,vers=3\n")
	write("proc/self/mountstats", "device f:/a mounted on "+root+"/v4 with fstype nfs4\n\tnfsv4:\tbm0=0x1,lease_time=30,lease_expired=0\n")
	write("etc/libvirt/qemu-lockd.conf", `lvm_lockspace_dir = "/v3/lockd"`)
	write("v4/a.img", "")
	write("local.img", "")
	if err := os.Symlink("v4", filepath.Join(root, "images")); err != nil {
		t.Fatal(err)
	}
	m := NewMachine(root)
	m.Locks = testProber()
	cfg := &config.Config{LockRelease: []config.LockRelease{{Name: "filer", Paths: []string{"/v3/fast"}}}}
	for _, tt := range []struct{ manager, disk, want string }{
		{"", root + "/v4/a.img", "lease 30000;"},
		{"", root + "/images/a.img", "lease 30000;"},
		{"", root + "/local.img", ""},
		{"", root + "/missing.img", "unknown 0;"},
		{"", "/v3/a.img", "never 0;"},
		{"", "/v3/fast/a.img", "release 3000;"},
		{"", "/dev/vg/a", ""},
		{"lockd", "/dev/vg/a", "never 0;"},
		{"sanlock", "/v3/fast/a.img", "lease 140000;release 3000;"},
	} {
		write("etc/libvirt/qemu.conf", fmt.Sprintf("lock_manager = %q\n", tt.manager))
		got := ""
		for _, p := range m.lockPlaces(t.Context(), cfg, []lockingVM{{id: "a", Paths: []string{tt.disk}}}) {
			p.Step.Verified = p.ReleaseStepName != ""
			w := p.Wait("h1")
			got += fmt.Sprintf("%s %d;", w.End, w.Wait)
		}
		if got != tt.want {
			t.Errorf("%s with lock manager %q: %q, want %q", tt.disk, tt.manager, got, tt.want)
		}
	}
}
