package imagelock

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// With root_squash, only the image's owner may open it.
func TestUsageIsTestedAsAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const qemu, nobody = 64055, 65534
	dir := t.TempDir()
	path := filepath.Join(dir, "db.img")
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lock := unix.Flock_t{Type: unix.F_RDLCK, Start: writingByte, Len: 1}
	err = errors.Join(os.Chmod(filepath.Dir(dir), 0o755), file.Chown(qemu, qemu), unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &lock))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := testUsageAs(path, nobody, nobody); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("as another user: %v", err)
	}
	if u, err := testUsageAs(path, qemu, qemu); err != nil || !u.Written {
		t.Errorf("as its owner: %+v, %v", u, err)
	}
}
