//go:build lab

package storagewatch

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

func command(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// The kernel's ext4 on a loop device: read-only, failing with everything still cached, and unmounted.
func TestLabFileSystemAndDevice(t *testing.T) {
	image, dir, s := t.TempDir()+"/image", t.TempDir(), newSystem(t)
	command(t, "mkfs.ext4", "-q", image, "16M")
	device, disk := command(t, "losetup", "--find", "--show", image), dir+"/private/disk"
	t.Cleanup(func() {
		_ = syscall.Unmount(dir, 0) // unless the test has done so
		command(t, "blockdev", "--setrw", device)
		command(t, "losetup", "--detach", device)
	})
	probe := func(s *System, path string, write bool, want error) {
		t.Helper()
		if _, err := s.Probe(t.Context(), Disk{path, write}); !errors.Is(err, want) {
			t.Errorf("probe %s: %v, want %v", path, err, want)
		}
	}
	probe(s, device, true, nil)
	command(t, "blockdev", "--setro", device)
	probe(s, device, true, syscall.EROFS)
	probe(s, device, false, nil)
	command(t, "blockdev", "--setrw", device)

	command(t, "mount", device, dir)
	must.NoError(t, os.Mkdir(dir+"/private", 0o700), os.WriteFile(disk, make([]byte, 1<<16), 0o600), os.Chown(dir+"/private", 107, 107))
	self, err := os.Executable()
	must.NoError(t, err)
	// Without capabilities, root is refused as it is under root_squash.
	squashed := NewSystem([]string{"/usr/bin/setpriv", "--bounding-set=-all", "--inh-caps=-all", self, "store-child"})
	defer squashed.Close()
	for _, s := range []*System{s, squashed} {
		probe(s, disk, true, nil)
		command(t, "mount", "-o", "remount,ro", dir)
		probe(s, disk, true, syscall.EROFS)
		probe(s, disk, false, nil)
		command(t, "mount", "-o", "remount,rw", dir)
	}
	probe(squashed, dir+"/private/hidden/disk", true, nil)

	must.NoError(t, os.Truncate(image, 0))
	command(t, "losetup", "--set-capacity", device)
	if _, err := s.Probe(t.Context(), Disk{disk, true}); err == nil || !strings.Contains(err.Error(), syscall.EIO.Error()) {
		t.Errorf("with a failed device: %v", err)
	}
	must.NoError(t, syscall.Unmount(dir, 0))
	probe(s, disk, true, fs.ErrNotExist)
}
